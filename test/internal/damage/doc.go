// Package damage changes the stored state of a stopped host. It is apart from package rig because it links the storage
// engine.
package damage
