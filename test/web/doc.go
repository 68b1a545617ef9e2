// Package web tests the dashboard in a real browser, against a real server with data. It checks that every page loads, the main actions
// work, the console has no errors, axe-core finds no serious problems, and user data is rendered as text. It also tests the load balancer
// guide's configurations with HAProxy and nginx. Run it with `make web-test`; `make docs-test` runs the tests of the manual's site, and
// `make agent-example-test` those of examples/agent. It is a separate module so that SDK users do not depend on the browser driver.
package web
