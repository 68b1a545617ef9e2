// Package zoneinfo loads time zones from the newest data that the process has. It is the only place
// in the binary that loads a zone, because time.LoadLocation prefers the host's files however old
// they are.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A zone comes from the first of these sources that has it:
//
//  1. The directory or zip file that ZONEINFO names.
//  2. The host's files, if their version is newer than that of the embedded data.
//  3. The embedded data, which 'make zoneinfo' refreshes.
//  4. The host's files of any version, for names that only the host has, such as posix/Europe/Berlin.
//
// The sources are chosen once, and a zone is read once, so its rules do not change while the
// process runs.
package zoneinfo
