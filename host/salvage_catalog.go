package host

import "github.com/tierq/tierq/host/catalog"

// Catalog returns the catalog as the stopped host last knew it.
func (s *Salvage) Catalog() *catalog.View { return s.view }
