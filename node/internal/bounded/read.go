package bounded

import "time"

// Read calls read, and waits for it while giveUp returns nil. It asks giveUp first, and then four times a second. After
// an error, read may still run.
func (g *Group) Read(read func(), giveUp func() error) error {
	if err := giveUp(); err != nil {
		return err
	}
	done := make(chan any, 1) // has the value of a panic, or nil
	g.start(func() {
		defer func() { done <- recover() }()
		read()
	})
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case failure := <-done:
			if failure != nil {
				panic(failure) // The caller's own recovery decides, as if it had read by itself.
			}
			return nil
		case <-look.C:
			if err := giveUp(); err != nil {
				return err
			}
		}
	}
}
