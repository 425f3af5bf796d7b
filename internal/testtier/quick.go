//go:build !(integration || clients || deploy || examples || promtool || record || upgrade)

package testtier

const integration = false
