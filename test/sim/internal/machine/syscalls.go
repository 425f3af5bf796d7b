//go:build sim && linux && amd64

package machine

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"path"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tierq/tierq/test/sim/internal/disk"
)

// file is an open file or directory.
type file struct {
	*disk.Inode
	path    string // at the time of the open
	appends bool
	offset  int64
	listing []string // the names that getdents has not returned yet
}

// args are the arguments of a system call. Those that point into the stack are also in moved, which follows the stack.
type args struct {
	plain [5]uintptr
	moved [5]unsafe.Pointer
}

func (a *args) pointer(i int) unsafe.Pointer {
	if a.moved[i] != nil {
		return a.moved[i]
	}
	return *(*unsafe.Pointer)(unsafe.Pointer(&a.plain[i]))
}

// bytes returns the buffer whose address and length are the arguments i and i+1.
func (a *args) bytes(i int) []byte { return unsafe.Slice((*byte)(a.pointer(i)), a.plain[i+1]) }

func (a *args) text(i int) string { return unix.BytePtrToString((*byte)(a.pointer(i))) }

var user = uint32(os.Geteuid())

// call answers a system call. None reaches the real kernel.
func (p *process) call(trap uintptr, a *args) (n int, errno unix.Errno) {
	switch trap {
	case unix.SYS_CLOCK_GETTIME:
		*(*unix.Timespec)(a.pointer(1)) = unix.NsecToTimespec(int64(5*time.Second + time.Since(p.booted)))
	case unix.SYS_GETRANDOM:
		for i := range a.bytes(0) {
			a.bytes(0)[i] = byte(p.world.rand.Uint32())
		}
		n = len(a.bytes(0))
	case unix.SYS_PRLIMIT64:
		if limit := (*unix.Rlimit)(a.pointer(3)); limit != nil {
			limit.Cur, limit.Max = 1<<20, 1<<20
		}
	case unix.SYS_UNAME:
		copy((*unix.Utsname)(a.pointer(0)).Nodename[:], cmp.Or(p.Hostname, p.Name))
	case unix.SYS_STATFS, unix.SYS_FSTATFS:
		free := uint64(max(0, p.Disk.Capacity-p.Disk.Used())) / disk.PageBytes
		*(*unix.Statfs_t)(a.pointer(1)) = unix.Statfs_t{Bsize: disk.PageBytes, Frsize: disk.PageBytes,
			Blocks: uint64(p.Disk.Capacity) / disk.PageBytes, Bfree: free, Bavail: free}
	case unix.SYS_GETRUSAGE, unix.SYS_SCHED_GETATTR, unix.SYS_READLINKAT, unix.SYS_COPY_FILE_RANGE, unix.SYS_GETCWD:
		errno = unix.ENOSYS
	case unix.SYS_FCNTL, unix.SYS_FLOCK, unix.SYS_FADVISE64, unix.SYS_READAHEAD, unix.SYS_SYNC_FILE_RANGE,
		unix.SYS_FCHMODAT, unix.SYS_FCHMOD, unix.SYS_UTIMENSAT:
	case unix.SYS_OPENAT, unix.SYS_NEWFSTATAT, unix.SYS_MKDIRAT, unix.SYS_UNLINKAT, unix.SYS_RENAMEAT, unix.SYS_LINKAT:
		n, errno = p.callOnPath(trap, a)
	default:
		n, errno = p.callOnFile(trap, a)
	}
	if errno == unix.EIO || errno == unix.ENOSPC {
		p.diskErrors[errno] = true
		p.DiskErrors++
	}
	return n, errno
}

// resolve looks up the directory descriptor and the path that are the arguments i and i+1. The working directory is
// the root. The name of the root itself has no directory.
func (p *process) resolve(a *args, i int) (at disk.Name, n *disk.Inode, full string, errno unix.Errno) {
	text, base := a.text(i+1), "/"
	n = p.Disk.Root()
	if dir := p.files[a.plain[i]]; dir != nil && !path.IsAbs(text) {
		n, base = dir.Inode, dir.path
	}
	for name := range strings.FieldsFuncSeq(path.Clean("/"+text), func(r rune) bool { return r == '/' }) {
		if n == nil {
			return at, nil, "", unix.ENOENT
		}
		if !n.IsDir() {
			return at, nil, "", unix.ENOTDIR
		}
		at = disk.Name{Dir: n, Name: name}
		n = at.Inode()
	}
	return at, n, path.Join(base, text), 0
}

func (p *process) callOnPath(trap uintptr, a *args) (int, unix.Errno) {
	at, n, full, errno := p.resolve(a, 0)
	flags := a.plain[2]
	mkdir, creates := trap == unix.SYS_MKDIRAT, trap == unix.SYS_OPENAT && flags&unix.O_CREAT != 0
	switch {
	case errno != 0:
	case n != nil && (mkdir || creates && flags&unix.O_EXCL != 0):
		errno = unix.EEXIST
	case n == nil && (mkdir || creates):
		n, errno = p.Disk.Create(at, mkdir)
	case n == nil:
		errno = unix.ENOENT
	}
	if errno != 0 {
		return 0, errno
	}
	switch trap {
	case unix.SYS_OPENAT:
		return p.open(n, full, flags)
	case unix.SYS_NEWFSTATAT:
		stat(n, a.pointer(2))
	case unix.SYS_UNLINKAT:
		errno = p.Disk.Remove(at, flags&unix.AT_REMOVEDIR != 0)
	case unix.SYS_RENAMEAT, unix.SYS_LINKAT:
		var to disk.Name
		if to, _, _, errno = p.resolve(a, 2); errno == 0 && trap == unix.SYS_LINKAT {
			errno = p.Disk.Link(at, to)
		} else if errno == 0 {
			errno = p.Disk.Rename(at, to)
		}
	}
	return 0, errno
}

func (p *process) open(n *disk.Inode, full string, flags uintptr) (int, unix.Errno) {
	switch {
	case flags&unix.O_DIRECTORY != 0 && !n.IsDir():
		return 0, unix.ENOTDIR
	case flags&unix.O_ACCMODE != unix.O_RDONLY && n.IsDir():
		return 0, unix.EISDIR
	case flags&unix.O_TRUNC != 0:
		_ = n.Truncate(0) // Only growth can fail.
	}
	p.world.lastFD++
	p.files[p.world.lastFD] = &file{Inode: n, path: full, appends: flags&unix.O_APPEND != 0}
	return int(p.world.lastFD), 0
}

func stat(n *disk.Inode, to unsafe.Pointer) {
	s := unix.Stat_t{Dev: 1, Ino: n.Number, Nlink: 1, Mode: unix.S_IFREG | 0o600, Uid: user, Size: n.Size(),
		Blksize: disk.PageBytes, Blocks: (n.Size() + 511) / 512}
	if n.IsDir() {
		s.Mode = unix.S_IFDIR | 0o700
	}
	*(*unix.Stat_t)(to) = s
}

func (p *process) callOnFile(trap uintptr, a *args) (n int, errno unix.Errno) {
	f := p.files[a.plain[0]]
	switch {
	case f == nil && trap == unix.SYS_WRITE && a.plain[0] <= 2:
		text := string(a.bytes(1))
		Outside(func() { fmt.Print(text) })
		return len(text), 0
	case f == nil:
		panic(fmt.Sprintf("BUG: system call %d on %d is not simulated", trap, a.plain[0]))
	}
	switch trap {
	case unix.SYS_CLOSE:
		delete(p.files, a.plain[0])
	case unix.SYS_FSTAT:
		stat(f.Inode, a.pointer(1))
	case unix.SYS_READ:
		n, errno = p.read(f, a.bytes(1), f.offset)
		f.offset += int64(n)
	case unix.SYS_PREAD64:
		n, errno = p.read(f, a.bytes(1), int64(a.plain[3]))
	case unix.SYS_WRITE:
		n, f.offset, errno = p.write(f, a.bytes(1), f.offset)
	case unix.SYS_PWRITE64:
		n, _, errno = p.write(f, a.bytes(1), int64(a.plain[3]))
	case unix.SYS_LSEEK:
		f.offset = [...]int64{0, f.offset, f.Size()}[a.plain[2]] + int64(a.plain[1])
		n = int(f.offset)
	case unix.SYS_FTRUNCATE:
		errno = f.Truncate(int64(a.plain[1]))
	case unix.SYS_FALLOCATE:
		if a.plain[1] == 0 { // The other modes keep the size.
			errno = f.Truncate(max(f.Size(), int64(a.plain[2]+a.plain[3])))
		}
	case unix.SYS_FSYNC, unix.SYS_FDATASYNC:
		errno = p.sync(f)
	case unix.SYS_GETDENTS64:
		n = f.nextNames(a.bytes(1))
	default:
		panic(fmt.Sprintf("BUG: system call %d is not simulated", trap))
	}
	return n, errno
}

// nextNames fills b with records of linux_dirent64. Their type is unknown, so the reader asks for it.
func (f *file) nextNames(b []byte) (n int) {
	const nameAt = int(unsafe.Offsetof(unix.Dirent{}.Name))
	if f.offset == 0 {
		f.offset, f.listing = 1, f.List()
	}
	for ; len(f.listing) > 0; f.listing = f.listing[1:] {
		size := (nameAt + len(f.listing[0]) + 8) &^ 7
		if n+size > len(b) {
			break
		}
		record := b[n : n+size]
		clear(record)
		record[0] = 1 // any inode but 0
		binary.NativeEndian.PutUint16(record[unsafe.Offsetof(unix.Dirent{}.Reclen):], uint16(size))
		copy(record[nameAt:], f.listing[0])
		n += size
	}
	return n
}
