package task

import "crypto/sha256"

// audit checks the hash chain and the total size of the audit log. It also checks the reserve,
// which keeps older records that have left the chain (audit_reserve.go).
func (c *checker) audit() {
	log := &c.m.audit
	bytes := 0
	for _, entry := range log.entries {
		bytes += len(entry.value)
	}
	c.expect("audit", 0, "the bytes of the records", int64(log.bytes), int64(bytes))

	first, previousHash := c.m.View().AuditChain()
	records := c.m.audit.page(0 /* after */, len(log.entries))
	if err := VerifyAudit(previousHash, records); err != nil {
		c.report("audit", 0, "%v", err)
	}
	if len(records) > 0 && records[0].Sequence != first {
		c.report("audit", 0, "the first record is %d, not %d", records[0].Sequence, first)
	}

	for i := range log.kept {
		kept := &log.kept[i]
		if kept.sequence >= first || sha256.Sum256(kept.value[:kept.hashedLen]) != kept.hash {
			c.report("audit", 0,
				"record %d of the reserve was modified, or does not precede record %d",
				kept.sequence, first)
		}
	}

	if log.savedBelow > log.nextSequence() {
		c.report("audit", 0,
			"the records below %d are marked as saved, but the next sequence is %d",
			log.savedBelow, log.nextSequence())
	}
}
