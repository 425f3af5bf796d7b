package catalog

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/lni/dragonboat/v4/statemachine"
	"github.com/stretchr/testify/require"
)

// comparedCommands make a catalog of LevelCompare with a record of each kind.
func comparedCommands() []Command {
	commands := []Command{&InitFleet{FleetID: FleetID{1}, MACKey: [32]byte{0xAA, 0xAA, 0xAA, 0xAA}, Members: []Replica{
		{ID: 1, HostID: 1, Birth: BirthInitial}, {ID: 2, HostID: 2, Birth: BirthInitial},
		{ID: 3, HostID: 3, Birth: BirthInitial},
	}}}
	for id := uint64(1); id <= 3; id++ {
		commands = append(commands, &RegisterHost{Host: Host{
			ID: id, Role: HostFull, RaftAddr: fmt.Sprint("r:", id), PeerAddr: fmt.Sprint("p:", id),
		}})
	}
	create := &CreateQueue{Tenant: "shop", Name: "orders", Replicas: 3, OperationID: 7}
	create.Options.EnsureDefaults()
	token := AccessToken{ID: 9, Hash: [32]byte{0xAA, 0xAA, 0xAA, 0xAA}, Tenant: "shop", Roles: RoleAdmin, Name: "ci"}
	return append(commands, Checkpoint(), &PutTenant{Tenant: Tenant{Name: "shop"}}, create,
		&CreateAccessToken{Token: token})
}

func comparedState(t testing.TB) *State {
	s := NewState()
	for _, c := range comparedCommands() {
		require.Empty(t, s.Apply(1, c).Detail)
	}
	return s
}

func recordsFrom(t testing.TB, v *View, from []byte) (keys, values [][]byte) {
	require.NoError(t, v.Records(from, func(key, value []byte) error {
		keys, values = append(keys, bytes.Clone(key)), append(values, bytes.Clone(value))
		return nil
	}))
	return keys, values
}

func TestRecords(t *testing.T) {
	v := comparedState(t).Seal()
	keys, values := recordsFrom(t, v, nil)
	var names []string
	all := &encoder{}
	for i, key := range keys {
		names = append(names, strings.Fields(DescribeKey(key))[0])
		require.NotContains(t, string(values[i]), "\xAA\xAA\xAA\xAA", "%s shows a secret", DescribeKey(key))
		require.True(t, i == 0 || bytes.Compare(keys[i-1], key) < 0)
		rest, _ := recordsFrom(t, v, key)
		require.Equal(t, keys[i:], rest)
		rest, _ = recordsFrom(t, v, append(bytes.Clone(key), 0))
		require.Len(t, rest, len(keys)-i-1)
		all.b = append(append(all.b, key...), values[i]...)
	}
	require.Equal(t, "fleet host host host queue shard shard creation tenant token section section section",
		strings.Join(names, " "))
	require.Contains(t, DescribeValue(keys[4], values[4]), "shop/orders replicas=3")

	sum := &encoder{}
	sum.hash(all.b)
	require.Equal(t, "96c1f6e9606c2d13ef417afb7050736809cace79a908dac0f54a88ff60198781", hex.EncodeToString(sum.b),
		"hosts of two versions would accuse each other")

	decoded, err := DecodeView(EncodeView(v))
	require.NoError(t, err)
	_, copied := recordsFrom(t, decoded, nil)
	require.Equal(t, values, copied)
}

// Whatever byte of a snapshot differs, the records differ too.
func TestRecordsCoverTheWholeView(t *testing.T) {
	v := comparedState(t).Seal()
	keys, values := recordsFrom(t, v, nil)
	sound, decoded := EncodeView(v), 0
	for i := range len(sound) - 4 {
		e := &encoder{b: bytes.Clone(sound[:len(sound)-4])}
		e.b[i] ^= 1
		e.u32(crc32.Checksum(e.b, crcTable))
		if other, err := DecodeView(e.b); err == nil && !bytes.Equal(EncodeView(other), sound) {
			otherKeys, otherValues := recordsFrom(t, other, nil)
			require.NotEqual(t, [][][]byte{keys, values}, [][][]byte{otherKeys, otherValues}, "byte %d", i)
			decoded++
		}
	}
	require.Greater(t, decoded, len(sound)/2)
}

func FuzzDescribeRecord(f *testing.F) {
	v := comparedState(f).Seal()
	keys, values := recordsFrom(f, v, nil)
	for i := range keys {
		f.Add(keys[i], values[i])
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		require.NotEmpty(t, DescribeKey(key))
		require.Equal(t, len(value) == 0, DescribeValue(key, value) == "")
		rest, _ := recordsFrom(t, v, key)
		require.True(t, len(rest) == 0 || bytes.Compare(key, rest[0]) <= 0)
	})
}

func TestACheckpointChangesNothingAndShowsTheState(t *testing.T) {
	seen := map[uint64]*View{}
	m := &Machine{OnCheckpoint: func(index uint64, v *View) { seen[index] = v }}
	sm, commands := m.Create(ShardID, 1), append(comparedCommands(), Checkpoint())
	for i, c := range commands {
		_, err := sm.Update(statemachine.Entry{Index: uint64(i + 1), Cmd: Encode(c)})
		require.NoError(t, err)
	}
	v, index := m.Applied()
	require.Equal(t, map[uint64]*View{uint64(len(commands)): v}, seen, "the raise of the level is no checkpoint")
	require.Equal(t, uint64(len(commands)), index)
	require.Equal(t, EncodeView(comparedState(t).Seal()), EncodeView(v))

	require.NoError(t, sm.RecoverFromSnapshot(bytes.NewReader(EncodeView(v)), nil, nil))
	_, index = m.Applied()
	require.Zero(t, index, "the former index does not name the new state")
}

func TestAReplacingViewMakesItsReadersLookAtEverything(t *testing.T) {
	s := comparedState(t)
	right := s.Seal()
	require.Empty(t, s.Apply(1, &PutTenant{Tenant: Tenant{Name: "ghost"}}).Detail)
	for _, wrong := range []*View{right, s.Seal()} {
		v := right.Replacing(wrong)
		_, known := v.ChangedSince(wrong.Version())
		require.False(t, known)
		require.True(t, v.TenantsChangedSince(wrong.Version()) && v.Supersedes(wrong.Version()))
		require.False(t, right.Supersedes(wrong.Version()))
		require.Equal(t, EncodeView(right), EncodeView(v))
	}
}
