package console

import (
	"net/http"
	"time"
)

// writeChunk is the number of bytes that share one write deadline.
const writeChunk = 64 << 10

// A deadlineWriter extends the write deadline before each chunk. A slow client therefore receives the whole response,
// while a stalled client is disconnected and its resources are freed. net/http clears the deadline after each request.
type deadlineWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	timeout time.Duration // per chunk
}

func newDeadlineWriter(w http.ResponseWriter, timeout time.Duration) *deadlineWriter {
	return &deadlineWriter{ResponseWriter: w, control: http.NewResponseController(w), timeout: timeout}
}

// Unwrap supports [http.ResponseController].
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *deadlineWriter) Write(data []byte) (written int, err error) {
	for {
		_ = w.control.SetWriteDeadline(time.Now().Add(w.timeout)) // a writer without deadlines has no client to wait for
		n, err := w.ResponseWriter.Write(data[written:min(len(data), written+writeChunk)])
		written += n
		if err != nil || written == len(data) {
			return written, err
		}
	}
}
