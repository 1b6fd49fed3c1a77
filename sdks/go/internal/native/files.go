package native

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
)

// files loads the library from a file in a private folder: in the user's cache, where it remains
// for the next start, or else in the folder for temporary files.
func (e embedded) files(open opener) []source {
	sum := sha256.Sum256(e.content)
	name := "kimberlite-" + hex.EncodeToString(sum[:16])
	var sources []source
	if cache, err := os.UserCacheDir(); err == nil {
		sources = append(sources, e.file(filepath.Join(cache, name), open))
	}
	own := fmt.Sprintf("%s-%d", name, os.Getuid())
	return append(sources, e.file(filepath.Join(os.TempDir(), own), open))
}

func (e embedded) file(folder string, open opener) source {
	path := filepath.Join(folder, e.name)
	return source{path, func() (uintptr, error) {
		if err := private(folder); err != nil {
			return 0, err
		}
		if err := write(path, e.content); err != nil {
			return 0, err
		}
		return open(path)
	}}
}

// private creates a folder to which only this user can write, or refuses an existing one to which
// others can.
func private(folder string) error {
	if err := os.MkdirAll(filepath.Dir(folder), 0o700); err != nil {
		return err
	}
	if err := os.Mkdir(folder, 0o700); err != nil && !os.IsExist(err) {
		return err
	}
	// Lstat, because a link could lead to another user's folder.
	info, err := os.Lstat(folder)
	if err != nil {
		return err
	}
	if !info.IsDir() || !isOwn(info) {
		return fmt.Errorf(
			"%s must be a directory of this user that only its owner can write to", folder)
	}
	return nil
}

// write stores the library unless it is there already. It does so atomically: a process that starts
// meanwhile sees either no file or the complete one.
func write(path string, library []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, library) {
		return nil
	}
	part, err := os.CreateTemp(filepath.Dir(path), "part-")
	if err != nil {
		return err
	}
	defer os.Remove(part.Name())
	_, err = part.Write(library)
	if closed := part.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return err
	}
	return os.Rename(part.Name(), path)
}
