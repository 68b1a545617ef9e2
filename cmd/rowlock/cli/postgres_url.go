package cli

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// postgresURL matches SQLAlchemy's driver, the part up to the query, and the query. A password may contain a question mark.
var postgresURL = regexp.MustCompile(`(?s)^postgres(?:ql)?(\+\w+)?://((?:[^@/]*@)?[^?]*)\??(.*)$`)

// poolParameters configure the connection pools and statement caches of Prisma and SQLAlchemy. PostgreSQL would refuse them.
var poolParameters = []string{
	"async_fallback", "connection_limit", "max_connection_lifetime", "max_idle_connection_lifetime", "pgbouncer", "pool_timeout",
	"prepared_statement_cache_size", "socket_timeout", "statement_cache_size",
}

// libpqURL translates a URL of SQLAlchemy or Prisma. It keeps the meaning of a libpq URL, and returns any other string unchanged.
func libpqURL(dsn string) (string, error) {
	match := postgresURL.FindStringSubmatch(dsn)
	if match == nil {
		return dsn, nil
	}
	driver, address, query := match[1], match[2], match[3]
	if driver != "" { // SQLAlchemy's encodings of a space
		address, query = strings.ReplaceAll(address, " ", "%20"), strings.NewReplacer(" ", "%20", "+", "%20").Replace(query)
	}
	given := strings.Split(query, "&")
	var kept []string
	for _, parameter := range given {
		name, value, hasValue := strings.Cut(parameter, "=")
		switch {
		case parameter == "" || slices.Contains(poolParameters, name) || name == "sslaccept":
			continue
		case !hasValue:
			kept = append(kept, parameter) // for the parser to report
			continue
		case name == "sslidentity":
			return "", errors.New("sslidentity is not supported: pass the client's certificate and key as PEM files, in sslcert and sslkey")
		case name == "ssl" && value != "true": // asyncpg's name
			name = "sslmode"
		case name == "sslcert" && hasParameter(given, "sslaccept") && !hasParameter(given, "sslkey"): // Prisma's name
			name = "sslrootcert"
		}
		kept = append(kept, name+"="+strings.ReplaceAll(value, "=", "%3D"))
	}
	// Only the one value that allows an invalid certificate turns off verification. The last sslmode applies.
	if hasParameter(given, "sslaccept") && !slices.Contains(given, "sslaccept=accept_invalid_certs") && !slices.Contains(kept, "sslmode=disable") {
		kept = append(kept, "sslmode=verify-full")
	}
	if len(kept) > 0 {
		address += "?" + strings.Join(kept, "&")
	}
	return "postgresql://" + address, nil
}

func hasParameter(parameters []string, name string) bool {
	return slices.ContainsFunc(parameters, func(p string) bool { return strings.HasPrefix(p, name+"=") })
}
