package finding

import "lockstep/internal/sys/advice"

// OfWitness adapts a finding's next step to a witness, which has no broker, and loses its vote if its data_dir is moved. A step that
// is already more specific than the kind's default is kept.
func (f Finding) OfWitness() Finding {
	if f.Next != Describe(f.Kind).Next {
		return f
	}

	switch f.Kind {
	case DiskSlow:
		return f.WithNext("find out what else uses that disk; to give the witness a faster one, %s", advice.ReplaceWitness(f.Node)).
			WithPage("docs/operating/move-data-dir.md#a-witness")
	case WrongDataDir:
		return f.WithNext("check that its data_dir is the right one and is mounted; if the directory is lost or was moved, %s", advice.ReplaceWitness(f.Node))
	case NodeAwaited:
		return f.WithNext("start the new witness with an empty data_dir, node.witness: true and raft.join: true; %s", advice.Firewall)
	default:
		return f
	}
}
