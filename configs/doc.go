package configs

// Rules on imports, which treetest checks:
//   - configs must not import lockstep except lockstep/configs, lockstep/internal/sys/smallfile: configs is a leaf: each package is
//     handed its own settings by internal/node.
