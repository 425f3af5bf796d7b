//go:build linux && integration

package sqs

import (
	"testing"

	"github.com/tierq/tierq/test/internal/rig"
)

func TestMain(m *testing.M) { rig.Run(m, 3) }
