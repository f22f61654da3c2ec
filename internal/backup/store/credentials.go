package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/smithy-go/logging"

	"lockstep/configs"
	"lockstep/internal/sys/smallfile"
)

const (
	// credentialsTTL is how long credentials are cached before their file is read again.
	credentialsTTL = time.Minute
	// renewalMargin is how long before their expiry a role's credentials are renewed.
	renewalMargin = 5 * time.Minute
	roleTimeout   = 30 * time.Second
)

// credentials reads S3 credentials from the configured file, or else from the environment. It uses the machine's IAM role only if
// that is configured, because the lookup contacts an address that the operator did not specify.
type credentials struct {
	cfg    configs.S3
	region string
	client aws.HTTPClient // fetches a role's credentials; nil selects the SDK's default
}

type credentialsError struct{ error }

func (c *credentials) Retrieve(ctx context.Context) (found aws.Credentials, err error) {
	switch {
	case c.cfg.Role:
		// All requests wait for this lookup, and cannot cancel it, so it needs its own timeout.
		ctx, cancel := context.WithTimeout(ctx, roleTimeout)
		defer cancel()
		var chain aws.Config
		noLogging := config.WithLogger(logging.Nop{}) // the default logger writes to standard error, which may block
		if chain, err = config.LoadDefaultConfig(ctx, config.WithRegion(c.region), config.WithHTTPClient(c.client), noLogging); err == nil {
			found, err = chain.Credentials.Retrieve(ctx)
		}
		if err != nil {
			err = fmt.Errorf("backup.s3.role: this machine's role gives no credentials: %w", err)
		} else if found.CanExpire { // a request that is signed at the last moment would arrive too late
			found.Expires = found.Expires.Add(-min(renewalMargin, time.Until(found.Expires)/2))
		}
	case c.cfg.CredentialsFile != "":
		found, err = readCredentials(c.cfg.CredentialsFile)
	default:
		if found = credentialsOf(os.Getenv); !found.HasKeys() {
			err = fmt.Errorf("there are no credentials for S3: set backup.s3.credentials_file, or %s and %s, or backup.s3.role", keyVariable, secretVariable)
		}
	}
	if err != nil {
		return found, &credentialsError{err}
	}
	return found, nil
}

const (
	keyVariable    = "AWS_ACCESS_KEY_ID"
	secretVariable = "AWS_SECRET_ACCESS_KEY"
)

func credentialsOf(get func(string) string) aws.Credentials {
	return aws.Credentials{AccessKeyID: get(keyVariable), SecretAccessKey: get(secretVariable), SessionToken: get("AWS_SESSION_TOKEN"),
		CanExpire: true, Expires: time.Now().Add(credentialsTTL)}
}

// CheckCredentialsFile validates backup.s3.credentials_file, if the store uses it. It makes no network request.
func CheckCredentialsFile(cfg configs.Backup) error {
	if !strings.HasPrefix(cfg.To, configs.S3Scheme) || cfg.S3.CredentialsFile == "" {
		return nil
	}

	_, err := readCredentials(cfg.S3.CredentialsFile)
	return err
}

// readCredentials parses an AWS credentials file or an env file. Of several profiles it takes the default.
func readCredentials(file string) (aws.Credentials, error) {
	text, err := smallfile.Read(file)
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		err = pathErr.Err // omit the path: status is public, and the setting may hold a secret by mistake
	}
	if err != nil {
		return aws.Credentials{}, fmt.Errorf("backup.s3.credentials_file: %w", err)
	}
	profiles := map[string]map[string]string{}
	name := "default"
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		line = strings.TrimPrefix(strings.TrimSpace(line), "export ")
		key, value, isAssignment := strings.Cut(line, "=")
		switch {
		case strings.HasPrefix(line, "["):
			name = strings.Trim(line, "[] ")
		case isAssignment && !strings.ContainsAny(key, "#;"):
			if profiles[name] == nil {
				profiles[name] = map[string]string{}
			}
			value, _, _ = strings.Cut(strings.TrimSpace(value), " ") // drop a trailing comment
			profiles[name][strings.ToUpper(strings.TrimSpace(key))] = strings.Trim(value, `"'`)
		}
	}
	onlyProfile := ""
	if len(profiles) == 1 {
		for onlyProfile = range profiles {
		}
	}
	found := credentialsOf(func(key string) string { return profiles[cmp.Or(onlyProfile, "default")][key] })
	if !found.HasKeys() {
		return found, fmt.Errorf("backup.s3.credentials_file: %s needs the lines %s = … and %s = …, under [default] if it has several profiles",
			file, strings.ToLower(keyVariable), strings.ToLower(secretVariable))
	}
	return found, nil
}
