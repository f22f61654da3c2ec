package mutant

// SkipChecksum believes the files of data_dir without comparing their checksums.
const SkipChecksum Mutant = "skip-checksum"
