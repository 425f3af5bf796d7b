package queue

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
)

const (
	// maxDescribedBytes bounds a description, and quotedBytes the part of a user's text that a description shows.
	maxDescribedBytes = 1 << 10
	quotedBytes       = 32
)

// DescribeKey decodes any bytes as a key of a shard, into one line of at most 1 KiB of printable ASCII.
func DescribeKey(key []byte) string {
	if verifyKey(key) != nil {
		return "malformed key " + describeRaw(key)
	}
	if kind, named := map[byte]string{kindGroupName: "group-name ", kindSchedule: "schedule "}[key[0]]; named {
		if text := fmt.Sprintf("%s%+q", kind, key[1:]); len(text) <= maxDescribedBytes {
			return text
		}
		return kind + describeText(key[1:])
	}
	var first, last uint64
	if len(key) > 8 {
		first, last = be.Uint64(key[1:]), lastU64(key)
	}
	switch key[0] {
	case kindMeta:
		return "meta"
	case kindMessage:
		return fmt.Sprintf("message @%d", last)
	case kindParked:
		return fmt.Sprintf("parked @%d", last)
	case kindDelayed:
		return fmt.Sprintf("delayed visible_at=%d @%d", first, last)
	case kindProducer:
		return "producer " + describeProducer(Producer{ProducerKind(key[1]), be.Uint64(key[2:]), last})
	case kindProducerUse:
		use, p := producerOfUseKey(key)
		return fmt.Sprintf("producer-use at=%d %s", use, describeProducer(p))
	case kindDedup:
		return fmt.Sprintf("dedup %x", key[1:])
	case kindDedupAge:
		return fmt.Sprintf("dedup-age expires_at=%d %x", first, key[9:])
	case kindGroup:
		return fmt.Sprintf("group %d", last)
	case kindDone:
		if GroupID(first) == goneSet {
			return fmt.Sprintf("gone lane=%d first=@%d", key[9], last)
		}
		return fmt.Sprintf("done group=%d lane=%d first=@%d", first, key[9], last)
	case kindRetry:
		return fmt.Sprintf("retry group=%d @%d", first, last)
	case kindLease:
		return fmt.Sprintf("lease group=%d @%d", first, last)
	case kindDead:
		return fmt.Sprintf("dead group=%d @%d", first, last)
	case kindOp:
		return fmt.Sprintf("operation %d", last)
	case kindOpAge:
		return fmt.Sprintf("operation-age expires_at=%d %d", first, last)
	case kindCount:
		return fmt.Sprintf("count bucket=%d", last)
	case kindExport:
		return fmt.Sprintf("export group=%d number=%d", first, last)
	case kindImport:
		return "import"
	case kindUnmatched:
		return fmt.Sprintf("unmatched @%d", last)
	case kindTokens:
		return fmt.Sprintf("token-bucket group=%d key=%016x", first, last)
	case kindTokensAge:
		return fmt.Sprintf("token-bucket-age end=%d group=%d key=%016x", first, tokensNameOf(key).group, last)
	case kindHold:
		return fmt.Sprintf("hold group=%d key=%016x", first, last)
	case kindFormerFilter:
		return fmt.Sprintf("former-filter group=%d to=@%d", first, last)
	case kindRecovered:
		return fmt.Sprintf("recovered @%d group=%d", first, last)
	case kindHistory:
		return fmt.Sprintf("history @%d group=%d", first, last)
	case kindMove:
		return fmt.Sprintf("move @%d group=%d", first, last)
	case kindUnseen:
		return fmt.Sprintf("unseen @%d", last)
	case kindPriority:
		return fmt.Sprintf("priority %d bucket=%d", key[1], last)
	}
	return "key " + describeRaw(key)
}

// DescribeValue decodes any bytes as the value of a key, into one line of at most 1 KiB of printable ASCII. Fields that
// are zero are left out, and a long text shows as its start, size and hash. The line ends with the start of the value's
// SHA-256, so different values read differently even if the line had to be cut.
func DescribeValue(key, value []byte) string {
	var text string
	switch err := VerifyPair(key, value); {
	case errors.Is(err, ErrDamaged):
		text = "wrong checksum: " + describeMessage(value)
	case err != nil:
		return "malformed value " + describeRaw(value)
	case len(value) == 0:
		return "present"
	default:
		text = describeRecord(key[0], value)
	}
	end := " sha256=" + shortHash(value)
	if room := maxDescribedBytes - len(end); len(text) > room {
		text = text[:room-3] + "..."
	}
	return strings.TrimSpace(text + end)
}

// describeRecord needs a value that VerifyPair accepts.
func describeRecord(kind byte, value []byte) string {
	switch kind {
	case kindMeta:
		return describeFields(decoded((*metaValue).decode, value))
	case kindMessage, kindParked:
		return describeMessage(value)
	case kindProducer:
		return describeFields(decoded((*producerValue).decode, value))
	case kindDedup:
		return describeFields(decoded((*dedupValue).decode, value))
	case kindGroup:
		return describeGroup(decoded((*group).decode, value))
	case kindGroupName:
		return fmt.Sprintf("group=%d", be.Uint64(value))
	case kindDone:
		last, _ := decodeDone(value)
		return "last=" + last.String()
	case kindRetry:
		return describeFields(decoded((*retryValue).decode, value))
	case kindLease:
		l, _ := readLease(value)
		return describeFields(l)
	case kindFormerFilter:
		f := decoded((*formerFilter).decode, value)
		f.clauses = nil
		return describeFields(f)
	case kindDead:
		d, _ := readDead(0, value)
		return describeFields(d)
	case kindOp:
		return describeFields(decoded((*opValue).decode, value))
	case kindCount:
		return describeFields(decoded((*countValue).decode, value))
	case kindExport:
		a, _ := decodeExport(value)
		return "address=" + a.String()
	case kindDelayed:
		return fmt.Sprintf("priority=%d", value[0])
	case kindPriority:
		return "bits=" + describeRaw(value[1:])
	case kindUnmatched:
		return describeFields(decoded((*unmatchedEntry).decode, value))
	case kindSchedule:
		return describeFields(decoded((*Schedule).decode, value))
	case kindTokens:
		return describeFields(decoded((*TokenBucket).decode, value))
	case kindHistory:
		return describeFields(mustDecodeHistory(value))
	case kindMove:
		return describeFields(decoded((*moveValue).decode, value))
	case kindImport:
		return describeFields(decoded((*importValue).decode, value))
	}
	return ""
}

func decoded[T any](decode func(*T, []byte) error, value []byte) (v T) {
	_ = decode(&v, value)
	return v
}

// describeMessage ignores the checksum, so that the fields of a damaged record can be compared too.
func describeMessage(value []byte) string {
	var headers []Header
	h, body, err := scanMessage(value, func(name, value []byte) {
		headers = append(headers, Header{Name: string(name), Value: value})
	})
	if err != nil {
		return "malformed value " + describeRaw(value)
	}
	return describeFields(struct {
		body []byte
		messageHead
		headers []Header
	}{body, h, headers})
}

// describeGroup shows the watermark as its least W and, if the lanes differ, how far each lane is ahead.
func describeGroup(g group) string {
	var wm struct {
		w, floor    Address
		emptyLanes  []uint64
		ahead       []uint64
		otherFloors []Address
	}
	wm.w, wm.floor = g.wm.Floor(), g.wm.Lane(0).Floor
	for i, l := range g.wm.lanes {
		if !g.wm.Uniform() {
			wm.ahead = append(wm.ahead, uint64(l.W-wm.w))
		}
		if !l.Present {
			wm.emptyLanes = append(wm.emptyLanes, uint64(i))
		}
		if l.Floor != wm.floor {
			wm.otherFloors = append(wm.otherFloors, l.Floor)
		}
	}
	counters := g.c
	g.c, g.wm, g.present, g.before = GroupCounters{}, Watermark{}, nil, nil
	return fmt.Sprintf("%s counters={%s} watermark={%s}",
		describeFields(g), describeFields(counters), describeFields(wm))
}

func describeProducer(p Producer) string {
	return fmt.Sprintf("kind=%d id=%d sub=%d", p.Kind, p.ID, p.Sub)
}

func describeText(b []byte) string {
	if len(b) <= quotedBytes {
		return fmt.Sprintf("%+q", b)
	}
	return fmt.Sprintf("%+q...(%d bytes, sha256 %s)", b[:quotedBytes], len(b), shortHash(b))
}

func describeRaw(b []byte) string {
	return fmt.Sprintf("0x%x (%d bytes, sha256 %s)", clipBytes(b), len(b), shortHash(b))
}

func shortHash(b []byte) string { return fmt.Sprintf("%.8x", sha256.Sum256(b)) }
