package cli

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
)

func TestPostgresConfigAcceptsTheURLsOfORMs(t *testing.T) {
	t.Setenv("PGSSLMODE", "prefer")
	for dsn, want := range map[string]string{
		"postgresql+psycopg2://app@db/shop":                                            "optional",
		"postgresql+asyncpg://app@db/shop?ssl=require&prepared_statement_cache_size=0": "unverified",
		"postgresql+psycopg://app:a b?c@db/shop?options=-c+work_mem=1MB":               "optional password=a b?c options=-c work_mem=1MB",
		"postgres://app@db/shop?options=a+b&ssl=true":                                  "unverified options=a+b",
		"postgresql://app@db/shop?schema=My%20Shop&connection_limit=5&pgbouncer=true":  "optional schema=My Shop",
		"postgresql://app@db/shop?sslaccept=strict&sslmode=require":                    "verified",
		"postgresql://app@db/shop?sslaccept=strict&sslmode=disable":                    "plain",
		"postgresql://app@db/shop?sslaccept=accept_invalid_certs&sslmode=require":      "unverified",
		"postgresql://app@db/shop?uselibpqcompat=true&sslmode=require":                 "unverified",
		"host=db user=app dbname=shop schema=a":                                        "optional schema=a",
	} {
		config, schema, err := PostgresConfig(dsn, "test")
		if err != nil {
			t.Errorf("%s: %v", dsn, err)
			continue
		}
		got := "verified"
		switch {
		case config.TLSConfig == nil:
			got = "plain"
		case len(config.Fallbacks) > 0:
			got = "optional"
		case config.TLSConfig.InsecureSkipVerify:
			got = "unverified"
		}
		if config.Password != "" {
			got += " password=" + config.Password
		}
		if schema != "" {
			got += " schema=" + schema
		}
		maps.DeleteFunc(config.RuntimeParams, func(name, _ string) bool { return name == "application_name" || name == "client_encoding" })
		for name, value := range config.RuntimeParams {
			got += " " + name + "=" + value
		}
		if got != want || config.Host != "db" || config.User != "app" || config.Database != "shop" {
			t.Errorf("%s: got %s@%s/%s with %q, want %q", dsn, config.User, config.Host, config.Database, got, want)
		}
	}
}

func TestPostgresConfigAcceptsTheHostsOfSQLAlchemy(t *testing.T) {
	t.Setenv("PGSSLMODE", "disable")
	t.Setenv("PGPORT", "5432")
	for dsn, want := range map[string]string{
		"postgresql+psycopg://app@/shop?host=127.0.0.1:23050":       "127.0.0.1 23050",
		"postgresql+psycopg://app@/shop?host=a:1&host=b%3A2&host=c": "a 1, b 2, c 5432",
		"postgresql+psycopg://app@/shop?host=a&host=b":              "a 5432, b 5432",
		"postgresql+psycopg://app@/shop?host=a,b&port=1,2":          "a 1, b 2",
		"postgresql://app@/shop?host=a:1&host=b:2":                  "a 1, b 2",
		"postgresql://app@/shop?host=a:1&host=b":                    "b 5432",
		"postgresql://app@/shop?host=::1&port=7":                    "::1 7",
		"postgresql://app@/shop?host=/run/a:1":                      "/run/a:1 5432",
	} {
		config, _, err := PostgresConfig(dsn, "test")
		if err != nil {
			t.Fatalf("%s: %v", dsn, err)
		}
		got := fmt.Sprintf("%s %d", config.Host, config.Port)
		for _, next := range config.Fallbacks {
			got += fmt.Sprintf(", %s %d", next.Host, next.Port)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", dsn, got, want)
		}
	}
}

func TestPostgresConfigErrorsHideThePassword(t *testing.T) {
	for query, want := range map[string]string{
		"sslidentity=client.p12":               "sslidentity is not supported",
		"sslaccept=strict&sslcert=missing.pem": "unable to read CA file",
		"ssl=maybe":                            "want sslmode=disable, allow,",
		"ssl=0":                                "want sslmode=disable, allow,",
		"sslmode=no-verify":                    "for node-postgres's no-verify, use require",
		"uselibpqcompat=false":                 "uselibpqcompat: want true",
		"schema":                               "missing key/value separator",
	} {
		_, _, err := PostgresConfig("postgresql+asyncpg://app:secret@db/shop?"+query, "test")
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s: got %q, want %q without the password", query, got, want)
		}
	}
}

func TestPostgresURLRoundTrip(t *testing.T) {
	random, alphabet := rand.New(rand.NewPCG(1, 2)), []rune(`a +%?&=@/:#"é`)
	text := func() string {
		runes := make([]rune, 1+random.IntN(8))
		for i := range runes {
			runes[i] = alphabet[random.IntN(len(alphabet))]
		}
		return string(runes)
	}
	for range 200 {
		password, schema := text(), text()
		dsn := "postgresql+psycopg://" + url.UserPassword("app", password).String() + "@db/shop?schema=" + url.QueryEscape(schema)
		config, got, err := PostgresConfig(dsn, "test")
		if err != nil {
			t.Fatalf("%s: %v", dsn, err)
		}
		if config.Password != password || got != schema {
			t.Fatalf("%s: got the password %q and schema %q, want %q and %q", dsn, config.Password, got, password, schema)
		}
	}
}
