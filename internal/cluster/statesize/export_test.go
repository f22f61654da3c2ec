package statesize

// CheckSequencesAgain lets a test name the time, because a simulated day of a cluster takes minutes.
var CheckSequencesAgain = (*Evictor).checkSequencesAgain
