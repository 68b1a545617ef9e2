package cli

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// postgresURL matches SQLAlchemy's driver, the part up to the query, and the query. A password may
// contain a question mark.
var postgresURL = regexp.MustCompile(`(?s)^postgres(?:ql)?(\+\w+)?://((?:[^@/]*@)?[^?]*)\??(.*)$`)

// hostAndPort matches SQLAlchemy's form of the parameter host, which is not a valid host in libpq.
var hostAndPort = regexp.MustCompile(`^([\w.-]*)(?::|%3[Aa])(\d+)$`)

// poolParameters configure the connection pools and statement caches of Prisma and SQLAlchemy.
// PostgreSQL would refuse them.
var poolParameters = []string{
	"async_fallback", "connection_limit", "max_connection_lifetime", "max_idle_connection_lifetime", "pgbouncer", "pool_timeout",
	"prepared_statement_cache_size", "socket_timeout", "statement_cache_size",
}

// libpqURL translates a URL of SQLAlchemy or Prisma. It keeps the meaning of a libpq URL, and
// returns any other string unchanged.
func libpqURL(dsn string) (string, error) {
	match := postgresURL.FindStringSubmatch(dsn)
	if match == nil {
		return dsn, nil
	}
	driver := match[1]
	address := match[2]
	query := match[3]
	if driver != "" { // SQLAlchemy's encodings of a space
		address = strings.ReplaceAll(address, " ", "%20")
		query = strings.NewReplacer(" ", "%20", "+", "%20").Replace(query)
	}
	given := strings.Split(query, "&")
	var kept []string
	for _, parameter := range given {
		name, value, hasValue := strings.Cut(parameter, "=")
		switch {
		case parameter == "" || slices.Contains(poolParameters, name) || name == "sslaccept" || parameter == "uselibpqcompat=true":
			continue
		case !hasValue:
			kept = append(kept, parameter) // for the parser to report
			continue
		case name == "sslidentity":
			return "", errors.New("sslidentity is not supported: pass the client's certificate and key as PEM files, in sslcert and sslkey")
		case name == "uselibpqcompat":
			return "", errors.New("uselibpqcompat: want true, because sslmode always has libpq's meaning")
		case name == "ssl" && value != "true": // asyncpg's name
			name = "sslmode"
		case name == "sslcert" && hasParameter(given, "sslaccept") && !hasParameter(given, "sslkey"): // Prisma's name
			name = "sslrootcert"
		}
		kept = append(kept, name+"="+strings.ReplaceAll(value, "=", "%3D"))
	}
	// Only the one value that allows an invalid certificate turns off verification. The last
	// sslmode applies.
	if hasParameter(given, "sslaccept") && !slices.Contains(given, "sslaccept=accept_invalid_certs") && !slices.Contains(kept, "sslmode=disable") {
		kept = append(kept, "sslmode=verify-full")
	}
	kept = append(kept, hostLists(kept, driver != "")...)
	if len(kept) > 0 {
		address += "?" + strings.Join(kept, "&")
	}
	return "postgresql://" + address, nil
}

// hostLists translates SQLAlchemy's host=a:1&host=b:2 into parameters that override them: host=a,b
// and port=1,2. libpq uses only the last host, so without a driver's name, a URL is translated only
// if that host has a port.
func hostLists(parameters []string, hasDriver bool) []string {
	var hosts, ports []string
	for _, parameter := range parameters {
		if host, ok := strings.CutPrefix(parameter, "host="); ok {
			port := ""
			if match := hostAndPort.FindStringSubmatch(host); match != nil {
				host = match[1]
				port = match[2]
			}
			hosts = append(hosts, host)
			ports = append(ports, port)
		}
	}
	if len(hosts) == 0 || (!hasDriver && ports[len(ports)-1] == "") {
		return nil
	}
	lists := []string{"host=" + strings.Join(hosts, ",")}
	if strings.Join(ports, "") != "" {
		lists = append(lists, "port="+strings.Join(ports, ","))
	}
	return lists
}

func hasParameter(parameters []string, name string) bool {
	return slices.ContainsFunc(parameters, func(p string) bool { return strings.HasPrefix(p, name+"=") })
}
