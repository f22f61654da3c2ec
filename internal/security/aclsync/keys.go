package aclsync

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"

	"lockstep/fsm"
	"lockstep/internal/security/keyfile"
	"lockstep/kafkawire"
)

// A salted password is enough to log in, and stronger than what Kafka itself stores. So the Raft log has it only
// encrypted, with a key that all nodes share and that is not in data_dir:
//
//	1 byte    the format, 1
//	8 bytes   the id of the key
//	the rest  AES-256-GCM with a random nonce first, bound to the user's mechanism and name, of:
//	          4 bytes iterations, 4 bytes length of the salt (both big-endian), salt, salted password

const (
	encryptedFormat = 1
	keyIDBytes      = 8
)

// Keys encrypt and decrypt credentials. The first encrypts, and any decrypts. They are immutable.
type Keys []key

type key struct {
	id   []byte // reveals nothing of the key
	aead cipher.AEAD
}

// ReadKeys reads a file with one key on each line. Empty lines and comments are skipped.
func ReadKeys(file string) (Keys, error) {
	secrets, err := keyfile.Read(file)
	keys := make(Keys, len(secrets))
	for i := 0; i < len(keys) && err == nil; i++ {
		keys[i], err = newKey(secrets[i])
	}
	if err != nil {
		return nil, err
	}
	return keys, nil
}

func newKey(secret string) (key, error) {
	derived, err := hkdf.Key(sha256.New, []byte(secret), nil, "lockstep scram users", keyIDBytes+32)
	if err != nil {
		return key{}, err
	}
	block, err := aes.NewCipher(derived[keyIDBytes:])
	if err != nil {
		return key{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return key{id: derived[:keyIDBytes:keyIDBytes], aead: aead}, err
}

func (keys Keys) ids() (ids []string) {
	for _, k := range keys {
		ids = append(ids, hex.EncodeToString(k.id))
	}
	return ids
}

func boundTo(u kafkawire.User) []byte { return append([]byte{byte(u.Mechanism)}, u.Name...) }

// encrypt needs at least one key.
func (keys Keys) encrypt(u kafkawire.User, c kafkawire.Credential) []byte {
	plain := binary.BigEndian.AppendUint32(nil, uint32(c.Iterations))
	plain = binary.BigEndian.AppendUint32(plain, uint32(len(c.Salt)))
	plain = append(append(plain, c.Salt...), c.SaltedPassword...)
	return keys[0].aead.Seal(append([]byte{encryptedFormat}, keys[0].id...), nil, plain, boundTo(u))
}

var errNoKey = errors.New("no key of scram.key_file decrypts the credential")

func (keys Keys) decrypt(u kafkawire.User, encrypted []byte) (kafkawire.Credential, error) {
	for _, k := range keys {
		rest, ok := bytes.CutPrefix(encrypted, append([]byte{encryptedFormat}, k.id...))
		if !ok {
			continue
		}
		plain, err := k.aead.Open(nil, nil, rest, boundTo(u))
		if err != nil || len(plain) < 8 || uint64(binary.BigEndian.Uint32(plain[4:])) > uint64(len(plain)-8) {
			break
		}
		salted := 8 + int(binary.BigEndian.Uint32(plain[4:]))
		return kafkawire.Credential{Iterations: int32(binary.BigEndian.Uint32(plain)), Salt: plain[8:salted], SaltedPassword: plain[salted:]}, nil
	}
	return kafkawire.Credential{}, errNoKey
}

// CheckDecryptable returns an error unless this node can decrypt a user's credential.
func (e *Enforcer) CheckDecryptable(u fsm.EncryptedUser) error {
	_, err := e.cfg.Keys.decrypt(u.User, u.Encrypted)
	return err
}
