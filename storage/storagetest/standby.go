package storagetest

// Standby starts a server that replicates s asynchronously.
func (s *Postgres) Standby() *Postgres {
	s.t.Helper()
	standby := &Postgres{Databases: Databases{t: s.t}, bin: s.bin, settings: s.settings}
	s.t.Cleanup(func() {
		if err := standby.remove(); err != nil {
			s.t.Error(err)
		}
	})
	standby.directory()
	backup := standby.command("pg_basebackup", "-D", standby.data(), "-d", s.URL(s.Address, "postgres"), "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	backup.SysProcAttr.Pdeathsig = 0 // See create.
	if out, err := backup.CombinedOutput(); err != nil {
		s.t.Fatalf("pg_basebackup: %v\n%s", err, out)
	}
	standby.Address, standby.port = reserveAddress(s.t)
	standby.Restart()
	return standby
}

// Disconnect restarts a standby without its primary.
func (s *Postgres) Disconnect() {
	s.t.Helper()
	s.Stop()
	s.settings = append([]string{"primary_conninfo="}, s.settings...)
	s.Restart()
}

// Promote makes a standby accept writes.
func (s *Postgres) Promote() {
	s.t.Helper()
	if err := s.Exec("postgres", `SELECT pg_promote()`); err != nil {
		s.t.Fatal(err)
	}
}
