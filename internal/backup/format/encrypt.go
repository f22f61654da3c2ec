package format

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Errors in an object's content. Unlike errors of the store, they are permanent.
var (
	ErrDamaged = errors.New("it is damaged, or was not written under this name")
	ErrKey     = errors.New("backup.key_file does not match it")
	ErrVersion = errors.New("this build does not know its format")
)

// IsPermanent reports whether err is ErrDamaged, ErrKey or ErrVersion.
func IsPermanent(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, ErrKey) || errors.Is(err, ErrVersion)
}

// Keys are the lines of backup.key_file. The first key encrypts, and all are used to decrypt. Without keys, nothing is encrypted.
type Keys []string

// ID identifies the encryption key without revealing anything about it.
func (k Keys) ID() string {
	if len(k) == 0 {
		return "none"
	}
	return fmt.Sprintf("%x", idOf(k[0]))
}

type keyID [8]byte // all zeros: no key

func idOf(secret string) keyID { return keyID(derive(secret, "lockstep backup key id")) }

func derive(secret, purpose string) []byte {
	key, _ := hkdf.Key(sha256.New, []byte(secret), nil, purpose, 32) // fails only for a length that is too large
	return key
}

// partCipher encrypts the parts (header and frames) of one object, and binds each to the object and to its position in it.
type partCipher struct {
	id   keyID
	salt [16]byte
	name string
	aead cipher.AEAD // nil without a key
}

func (k Keys) partCipher(id keyID, salt [16]byte) (*partCipher, error) {
	s := &partCipher{id: id, salt: salt}
	i := slices.IndexFunc(k, func(secret string) bool { return idOf(secret) == id })
	switch plain := id == (keyID{}); {
	case plain && len(k) == 0:
		return s, nil
	case plain: // anyone with write access to the store could have forged the object
		return nil, fmt.Errorf("%w: it is not encrypted; set backup.key_file to none if that is right", ErrKey)
	case i < 0:
		return nil, fmt.Errorf("%w: it was encrypted with another key; add that one to the file, as a line of its own", ErrKey)
	}
	block, err := aes.NewCipher(derive(k[i], "lockstep backup object "+string(salt[:])))
	if err == nil {
		s.aead, err = cipher.NewGCM(block)
	}
	return s, err
}

// nonceAndContext returns a part's nonce and associated data. The object's name is chosen last, so only the header (part 0)
// authenticates it. The salt ties the frames to the header.
func (c *partCipher) nonceAndContext(part int) (nonce, context []byte) {
	nonce = binary.BigEndian.AppendUint64(make([]byte, 4), uint64(part))
	context = slices.Concat(c.salt[:], nonce)
	if part == 0 {
		context = append(context, c.name...)
	}
	return nonce, context
}

func (c *partCipher) encrypt(dst []byte, part int, plain []byte) []byte {
	nonce, context := c.nonceAndContext(part)
	if c.aead != nil {
		return c.aead.Seal(dst, nonce, plain, context)
	}
	return append(append(dst, plain...), checksum(context, plain)...)
}

func (c *partCipher) decrypt(part int, encrypted []byte) ([]byte, error) {
	nonce, context := c.nonceAndContext(part)
	if c.aead != nil {
		plain, err := c.aead.Open(nil, nonce, encrypted, context)
		if err != nil {
			return nil, ErrDamaged
		}
		return plain, nil
	}
	n := len(encrypted) - sha256.Size
	if n < 0 || !bytes.Equal(encrypted[n:], checksum(context, encrypted[:n])) {
		return nil, ErrDamaged
	}
	return encrypted[:n], nil
}

func checksum(context, plain []byte) []byte {
	h := sha256.New()
	h.Write(context)
	h.Write(plain)
	return h.Sum(nil)
}
