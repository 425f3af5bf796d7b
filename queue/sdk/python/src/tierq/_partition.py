"""The partition of a key, as docs/reference/protocol.md defines it."""

_MASK = (1 << 64) - 1


def partition_of(key: bytes, partitions: int) -> int:
    value = 0xCBF29CE484222325
    for byte in key:
        value = (value ^ byte) * 0x100000001B3 & _MASK
    for factor in (0xFF51AFD7ED558CCD, 0xC4CEB9FE1A85EC53):
        value = (value ^ value >> 33) * factor & _MASK
    return (value ^ value >> 33) % partitions
