package main

import (
	"regexp"
	"slices"
	"strings"
)

const (
	// longestPhrase is the number of words by which a longer quote is recognized.
	longestPhrase = 3
	// fewestLetters leaves out words such as "node" and "to", which tests have as names and almost every message contains.
	fewestLetters = 7
)

var (
	word       = regexp.MustCompile(`[a-zA-Z]+`)
	singleWord = regexp.MustCompile(`^\W*[a-zA-Z]+\W*$`)
	// wildcard is where a test's pattern may stand for any text of a message.
	wildcard = regexp.MustCompile(formatVerb.String() + `|\\[a-zA-Z]|\$\{?\w+|[][(){}*+?|…\n0-9]`)
	// scriptText finds what a shell script may search for: a quoted string, or the word after a command that searches.
	scriptText = regexp.MustCompile(`"([^"\n]*)"|'([^'\n]*)'|\b(?:grep|says|printed|expect)(?: -\w+)* (\w+)`)
	// searchCall finds the literal by which the product itself searches a text.
	searchCall = regexp.MustCompile(`\b(?:strings|bytes|regexp)\.(?:Contains|Has|Cut|Index|MustCompile)\w*\([^"\x60\n]*["\x60]([^"\x60\n]*)`)
	// scriptReport finds the comments of a script, and the texts that it only prints.
	scriptReport = regexp.MustCompile(`(?m)^\s*#.*|\b(fail|die|wrong|step|say) "[^"\n]*"`)
)

// phrasesOf returns the runs of words by which texts may search a program's output.
func phrasesOf(texts []string) (phrases []string) {
	for _, text := range texts {
		if singleWord.MatchString(text) {
			phrases = append(phrases, word.FindString(text))
			continue
		}
		for _, piece := range wildcard.Split(text, -1) {
			if words := word.FindAllString(piece, -1); len(words) > 1 {
				phrases = append(phrases, runsOf(words, min(len(words), longestPhrase))...)
			}
		}
	}
	return phrases
}

func runsOf(words []string, length int) (runs []string) {
	for i := 0; i+length <= len(words); i++ {
		runs = append(runs, strings.Join(words[i:i+length], " "))
	}
	return runs
}

func textsOfScript(script string) (texts []string) {
	for _, m := range scriptText.FindAllStringSubmatch(scriptReport.ReplaceAllString(script, ""), -1) {
		texts = append(texts, m[1]+m[2]+m[3])
	}
	return texts
}

func searchedTexts(source []byte) (texts []string) {
	for _, m := range searchCall.FindAllSubmatch(source, -1) {
		texts = append(texts, string(m[1]))
	}
	return texts
}

// partsOf returns every run of words in a message that a phrase can be equal to.
func partsOf(message string) (parts []string) {
	words := word.FindAllString(formatVerb.ReplaceAllString(message, " "), -1)
	for length := 1; length <= longestPhrase; length++ {
		parts = append(parts, runsOf(words, length)...)
	}
	return parts
}

// quotes are the phrases by which one step may search the product's messages.
type quotes map[string]bool

func (q quotes) add(phrases []string) {
	for _, phrase := range phrases {
		q[phrase] = len(phrase) >= fewestLetters
	}
}

// among returns the parts of a message that the step quotes. A new wording with the same quoted parts gives the same result.
func (q quotes) among(parts []string) (quoted []string) {
	for _, part := range parts {
		if q[part] {
			quoted = append(quoted, part)
		}
	}
	slices.Sort(quoted)
	return slices.Compact(quoted)
}
