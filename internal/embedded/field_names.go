package embedded

import (
	"context"
	"log/slog"
	"strings"
)

// The server's packages name the flags of 'rowlock server' in their messages. An embedded server
// has no flags, so fieldNames rewrites the text wherever it leaves the server: in the errors of
// Open and Close, in the API's errors, and in the log.

// flagPhrases maps the phrases that name a flag to their replacements. The first match applies.
// TestMessagesNameNoFlags keeps it complete.
var flagPhrases = strings.NewReplacer(
	"--memory-limit", "Config.MemoryLimit",
	"--max-feature-level", "Config.MaxFeatureLevel",
	"give every member --backup-to", "set Config.BackupDir or Config.BackupTo",
	"give every member --archive-to", "set Config.BackupDir or Config.BackupTo",
	"--backup-sign-key", "Config.BackupOptions.Signer",
	"--backup-recipients-file", "Config.BackupOptions.Recipients",
	"(--addr, ROWLOCK_ADDR)", "(see Config.Join and SocketAddr)",

	// These flags have no field.
	" (limit --min-free)", "",
	"set --backup-identity, or run", "run",
	"with --temp-dir", "with TMPDIR",
	"add its host name to --http-allowed-hosts", "set Config.CredentialsDir, or use Server.Dashboard",
	"its URL is not in --alert-urls", "an embedded server has none",
	"is not configured with --oidc-issuer", "is unknown, because an embedded server has no issuers",
	"a token from an --oidc-issuer", "an OIDC issuer, which an embedded server does not have",
	"--oidc-issuer and --oidc-client-id", "an OIDC issuer, which an embedded server does not have",
)

func fieldNames(text string) string {
	if !strings.Contains(text, "--") {
		return text
	}
	return flagPhrases.Replace(text)
}

// withFieldNames returns an error that matches err, with the text that fieldNames makes of it.
func withFieldNames(err error) error {
	if err == nil || fieldNames(err.Error()) == err.Error() {
		return err
	}
	return fieldNameError{err}
}

type fieldNameError struct{ cause error }

func (e fieldNameError) Error() string { return fieldNames(e.cause.Error()) }
func (e fieldNameError) Unwrap() error { return e.cause }

// fieldNameHandler applies fieldNames to the message, errors and strings of each record.
type fieldNameHandler struct{ slog.Handler }

func (h fieldNameHandler) Handle(ctx context.Context, r slog.Record) error {
	out := slog.NewRecord(r.Time, r.Level, fieldNames(r.Message), r.PC)
	for a := range r.Attrs {
		switch v := a.Value.Any().(type) {
		case error:
			a.Value = slog.AnyValue(withFieldNames(v))
		case string:
			a.Value = slog.StringValue(fieldNames(v))
		}
		out.AddAttrs(a)
	}
	return h.Handler.Handle(ctx, out)
}

func (h fieldNameHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return fieldNameHandler{h.Handler.WithAttrs(attrs)}
}

func (h fieldNameHandler) WithGroup(name string) slog.Handler {
	return fieldNameHandler{h.Handler.WithGroup(name)}
}
