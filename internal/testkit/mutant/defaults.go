package mutant

// ForgetDefaults leaves the defaults of the cluster to the brokers, as if the catalog had none.
const ForgetDefaults Mutant = "forget-defaults"
