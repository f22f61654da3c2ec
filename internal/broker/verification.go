package broker

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Verification (KIP-890) makes a broker check each transaction with its own coordinator, which does not know Lockstep's
// transactions. It protects only producers that talk to the broker directly.
const Verification = "transaction.partition.verification.enable"

// Verifies reports whether the error code for a transactional batch may come from Verification.
func Verifies(code int16) bool {
	switch code {
	case kerr.NotEnoughReplicas.Code, kerr.InvalidTxnState.Code, kerr.InvalidProducerIDMapping.Code, kerr.TransactionAbortable.Code:
		return true
	}
	return false
}

// SetVerification changes Verification for this broker by its id. That outranks the default for all
// brokers, which clients may replace through any node. nil deletes the setting.
func (a *Admin) SetVerification(ctx context.Context, value *string, validateOnly bool) error {
	node, err := a.nodeID(ctx)
	if err != nil {
		return err
	}
	edit := SettingEdit{Name: Verification, Op: kmsg.IncrementalAlterConfigOpSet, Value: value}
	if value == nil {
		edit.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	return a.alter(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), SettingsChange{ValidateOnly: validateOnly, Settings: []SettingEdit{edit}})
}

// RestoreVerification deletes the override that SetVerification made, so that the broker verifies transactions unless its own
// configuration says otherwise. A node that still runs sets it again when it needs it.
func (a *Admin) RestoreVerification(ctx context.Context) error {
	node, err := a.nodeID(ctx)
	if err != nil {
		return err
	}
	own, err := a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Source == kmsg.ConfigSourceDynamicBrokerConfig
	})
	// If the broker shows no settings of its own, or none to Lockstep's user, no node could change them either.
	if HasCode(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, ErrUnsupported) {
		return nil
	}
	if err == nil && own[Verification] == "false" { // a broker without this setting may refuse to delete it
		err = a.SetVerification(ctx, nil, false)
	}
	if err != nil {
		return fmt.Errorf("delete the broker's dynamic setting %s: %w", Verification, err)
	}
	return nil
}

// Setting returns one of the broker's own settings, or "" if it shows none with that name.
func (a *Admin) Setting(ctx context.Context, name string) (string, error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return "", err
	}
	settings, err := a.Settings(ctx, node)
	return settings[name], err
}

// StillVerifies reports whether the broker shows Verification as on.
func (a *Admin) StillVerifies(ctx context.Context) (bool, error) {
	value, err := a.Setting(ctx, Verification)
	if IsPermanent(err) {
		return false, nil
	}
	return value == "true", err
}
