package wallclock

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

// A Clock is this process's wall clock.
type Clock struct {
	memory *os.File
	offset int64 // the address of the stub's offset in seconds
}

// stub implements clock_gettime, with the clock ID in edi and the result pointer in rsi. It is followed by the number
// of seconds that it adds to clock 0, CLOCK_REALTIME.
var stub = []byte{
	0xb8, 0xe4, 0, 0, 0, // mov eax, 228 (clock_gettime)
	0x0f, 0x05, // syscall
	0x85, 0xff, // test edi, edi
	0x75, 0x0a, // jne end
	0x48, 0x8b, 0x0d, 0x0e, 0, 0, 0, // mov rcx, [seconds]
	0x48, 0x01, 0x0e, // add [rsi], rcx
	0xc3,                                                       // end: ret
	0xcc, 0xcc, 0xcc, 0xcc, 0xcc, 0xcc, 0xcc, 0xcc, 0xcc, 0xcc, // padding up to secondsOffset
	0, 0, 0, 0, 0, 0, 0, 0, // seconds
}

const secondsOffset = 32

// Patch patches the vDSO so that the wall clock can be shifted. It returns ErrUnsupported if the vDSO has an
// unexpected layout. Call it once, early in the process.
func Patch() (*Clock, error) {
	v, err := openVDSO()
	if err != nil {
		return nil, err
	}
	if _, err := v.memory.WriteAt(stub, v.start+v.free); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnsupported, errors.Join(err, v.memory.Close()))
	}
	// Write eight aligned bytes at once, so that another thread never executes a partial jump.
	jump := bytes.Clone(v.image[v.function : v.function+8])
	jump[0] = 0xe9
	binary.LittleEndian.PutUint32(jump[1:], uint32(int32(v.free-(v.function+5))))
	if _, err := v.memory.WriteAt(jump, v.start+v.function); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnsupported, errors.Join(err, v.memory.Close()))
	}
	return &Clock{memory: v.memory, offset: v.start + v.free + secondsOffset}, nil
}

// Supported reports whether Patch can succeed. It must be called before Patch.
func Supported() bool {
	v, err := openVDSO()
	if err != nil {
		return false
	}
	_ = v.memory.Close() // nothing was written
	return true
}

// A vdso is this process's copy of the vDSO.
type vdso struct {
	memory   *os.File // /proc/self/mem
	start    int64    // the address of the vDSO
	image    []byte
	function int64 // the offset of clock_gettime in image
	free     int64 // the offset of unused space for the stub
}

func openVDSO() (*vdso, error) {
	start, end, err := findVDSO()
	if err != nil {
		return nil, err
	}
	memory, err := os.OpenFile("/proc/self/mem", os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	v := &vdso{memory: memory, start: start, image: make([]byte, end-start)}
	if err := v.load(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnsupported, errors.Join(err, memory.Close()))
	}
	return v, nil
}

func (v *vdso) load() error {
	if _, err := v.memory.ReadAt(v.image, v.start); err != nil {
		return err
	}
	function, err := findFunction(v.image)
	if err != nil {
		return err
	}
	v.function = int64(function)
	v.free = int64(len(v.image) - len(stub) - 8)
	v.free -= v.free % 16
	if function%8 != 0 || len(bytes.Trim(v.image[v.free:], "\x00")) > 0 {
		return errors.New("the vDSO has no room")
	}
	return nil
}

// Shift sets the clock's offset from the machine's clock to d, truncated to whole seconds.
func (c *Clock) Shift(d time.Duration) {
	seconds := binary.LittleEndian.AppendUint64(nil, uint64(d/time.Second))
	if _, err := c.memory.WriteAt(seconds, c.offset); err != nil {
		panic(err) // Take has already written to this address
	}
}

func findVDSO() (start, end int64, err error) {
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return 0, 0, fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	for line := range strings.Lines(string(maps)) {
		if strings.HasSuffix(strings.TrimSpace(line), "[vdso]") {
			if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err == nil {
				return start, end, nil
			}
		}
	}
	return 0, 0, fmt.Errorf("%w: there is no vDSO", ErrUnsupported)
}

// findFunction returns the offset of clock_gettime in the vDSO image.
func findFunction(image []byte) (int, error) {
	file, err := elf.NewFile(io.NewSectionReader(bytes.NewReader(image), 0, int64(len(image))))
	if err != nil {
		return 0, err
	}
	symbols, err := file.DynamicSymbols()
	if err != nil {
		return 0, err
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" && s.Value+8 <= uint64(len(image)) {
			return int(s.Value), nil
		}
	}
	return 0, errors.New("the vDSO has no clock_gettime")
}
