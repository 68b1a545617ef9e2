package main

import (
	"strings"
	"testing"
	"time"
)

// Bad flags must fail before the run, not after 30 minutes.
func TestValidate(t *testing.T) {
	valid := config{
		length: 3 * time.Minute, interval: time.Minute, peakTime: time.Second, sustainTime: time.Second,
		retention: time.Second, backupEvery: time.Minute, maxDiskGB: 1, page: "../README.md",
	}
	if err := valid.validate(); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*config){
		"-for":          func(c *config) { c.length += time.Second },
		"-sample":       func(c *config) { c.interval = 0 },
		"-peak-time":    func(c *config) { c.peakTime = 0 },
		"-sustain-time": func(c *config) { c.sustainTime = 0 },
		"-retention":    func(c *config) { c.retention = 0 },
		"-max-disk":     func(c *config) { c.maxDiskGB = 0 },
		"-rate":         func(c *config) { c.rate = -1 },
		"-backup-every": func(c *config) { c.backupEvery = time.Second },
		"markers":       func(c *config) { c.page = "../../README.md" },
	} {
		c := valid
		change(&c)
		if err := c.validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
}
