// Package rebuild deals with replicas that the applier has quarantined. It deletes their topics on the local broker, after it has
// saved the records that no other broker has, and it ends quarantines whose reason is gone. It also answers the questions on which
// other nodes base their own rebuilds.
//
// The controller decides when a topic may be rebuilt. The applier then copies the new, empty replicas like any that are lost. This
// package sees the applier only through the interfaces Replicas and repair.Replica, and the applier does not know it.
package rebuild
