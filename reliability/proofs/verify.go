// Package proofs verifies Kimberlite's proofs without any of its code, following
// docs/reference/proofs.md. It supports proofs against heads.
package proofs

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

const (
	originField     = 127
	migrationWriter = "kimberlite.migration"
)

var (
	le           = binary.LittleEndian
	errMalformed = errors.New("malformed input")
)

// Event is what a valid proof shows.
type Event struct {
	Stream string
	Offset uint64
	Data   string
	// HasSuppliedTime says that the commit time comes from a migration.
	HasSuppliedTime bool
}

// OpenCheckpoint verifies a signed checkpoint.
func OpenCheckpoint(signed, publicKey, origin string) (tlog.Tree, error) {
	verifier, err := note.NewVerifier(publicKey)
	if err != nil {
		return tlog.Tree{}, err
	}
	opened, err := note.Open([]byte(signed), note.VerifierList(verifier))
	if err != nil {
		return tlog.Tree{}, err
	}
	lines := strings.Split(opened.Text, "\n")
	if len(lines) < 4 || lines[0] != origin {
		return tlog.Tree{}, errors.New("wrong origin")
	}
	size, sizeErr := strconv.ParseInt(lines[1], 10, 64)
	root, rootErr := tlog.ParseHash(lines[2])
	return tlog.Tree{N: size, Hash: root}, errors.Join(sizeErr, rootErr)
}

// Verify verifies a proof and returns its event.
func Verify(proof, publicKey, origin string) (Event, error) {
	head, signed, _ := strings.Cut(proof, "\n\n")
	tree, err := OpenCheckpoint(signed, publicKey, origin)
	if err != nil {
		return Event{}, err
	}
	lines := strings.Split(head, "\n")
	if len(lines) < 3 || lines[0] != "c2sp.org/tlog-proof@v1" {
		return Event{}, errMalformed
	}
	extra, extraErr := base64.StdEncoding.DecodeString(strings.TrimPrefix(lines[1], "extra "))
	index, indexErr := strconv.ParseInt(strings.TrimPrefix(lines[2], "index "), 10, 64)
	event, record, headErr := rebuildHead(extra, origin)
	if err := errors.Join(extraErr, indexErr, headErr); err != nil {
		return Event{}, err
	}
	path := make(tlog.RecordProof, len(lines)-3)
	for i := range path {
		if path[i], err = tlog.ParseHash(lines[3+i]); err != nil {
			return Event{}, err
		}
	}
	if err := tlog.CheckRecord(path, tree.N, tree.Hash, index, tlog.RecordHash(record)); err != nil {
		return Event{}, err
	}
	return event, nil
}

// rebuildHead computes the head record from the event's block. It ignores the proof's own copy of
// the record and all checksums, so only the Merkle tree can reject a forgery.
func rebuildHead(extra []byte, origin string) (event Event, record []byte, err error) {
	defer func() {
		// A wrong length leads to an index out of range.
		if recover() != nil {
			err = errMalformed
		}
	}()
	take := func(count uint64) (taken []byte) {
		taken, extra = extra[:count:count], extra[count:]
		return taken
	}
	number := func() uint64 { return le.Uint64(take(8)) }
	version, _ := take(4), take(number())
	name, class, offset, chain := take(number()), take(1), number(), take(32)
	links, header := take(44*number()), take(128)
	body := take(uint64(le.Uint32(header[12:])))
	ids, count, first := header[24:40], uint64(le.Uint32(header[20:])), le.Uint64(header[40:])
	isTenant := strings.HasSuffix(origin, fmt.Sprint("/", le.Uint64(ids)))
	if string(version) != "KMP1" || !isTenant || offset < first || offset-first >= count {
		return Event{}, nil, errMalformed
	}

	next, timestamp := first, []byte(nil)
	for link := range slices.Chunk(slices.Concat(header[48:56], header[20:24], hash(body), links), 44) {
		start, keyID := le.AppendUint64(nil, next), make([]byte, 4)
		chain = hash([]byte("kmb-chain-1"), chain, ids, start, link[:12], keyID, link[12:])
		next, timestamp = next+uint64(le.Uint32(link[8:])), link[:8]
	}
	genesis := hash(ids, name, class)
	record = slices.Concat([]byte{1}, ids[8:], genesis, le.AppendUint64(nil, next), timestamp, chain)

	bounds := slices.Concat(make([]byte, 4), body[:4*count])[4*(offset-first):]
	data := body[4*count:][le.Uint32(bounds):le.Uint32(bounds[4:])]
	fields := body[4*count:][le.Uint32(body[4*count-4:]):]
	return Event{string(name), offset, string(data), writer(fields) == migrationWriter}, record, nil
}

// writer returns the first text of the origin among a block's attribute fields.
func writer(fields []byte) string {
	for len(fields) > 0 {
		number, field := fields[0], fields[5:][:le.Uint32(fields[1:])]
		if number == originField && len(field) > 0 {
			return string(field[2:][:le.Uint16(field)])
		}
		fields = fields[5+len(field):]
	}
	return ""
}

func hash(parts ...[]byte) []byte {
	sum := sha256.Sum256(bytes.Join(parts, nil))
	return sum[:]
}
