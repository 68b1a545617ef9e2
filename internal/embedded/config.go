package embedded

import (
	"log/slog"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// version is written by 'make version'.
const version = "0.13.0"

// Config has the fields of the root package's Config, which documents them. That package converts
// its type to this one, so the compiler reports any difference. It cannot be an alias of this one,
// because 'go doc' shows no fields for an alias.
type Config struct {
	Dir             string
	Join            bool
	MaxFeatureLevel int
	MemoryLimit     int64

	APIAddr, HTTPAddr string
	CredentialsDir    string
	Insecure          bool

	BackupDir     string
	BackupTo      bucket.Bucket
	BackupOptions archive.Options

	Client client.Config
	Logger *slog.Logger
}

// settings adds what programs cannot configure.
type settings struct {
	Config
	forTest        bool   // see OpenTest
	supportedLevel uint32 // lowered by tests, to act as an older version
}
