package console

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/statecsv"
	"github.com/lockctl/lockctl/internal/statejson"
)

const (
	exportTimeout = 10 * time.Minute // includes the time that a slow client takes

	incompleteExport = "ERROR: this export is incomplete, because the audit log could not be read to its end"
)

// exportAudit streams all audit entries that match the filter as CSV, in the format of "lockctl history --audit".
func (c *Console) exportAudit(ec echo.Context) error {
	ctx, cancel := context.WithTimeout(ec.Request().Context(), exportTimeout)
	defer cancel()
	filter, source, err := c.selectAudit(ctx, ec)
	if err != nil {
		return err
	}
	for _, gap := range source.gaps {
		if gap.Cause == ui.AuditUnreadable { // unlike a page, a file cannot show a warning
			return echo.NewHTTPError(http.StatusServiceUnavailable, fmt.Sprintf(
				"Cannot read the audit log of backend “%s”, so the export would be incomplete. Try again later, or select another backend.", gap.Backend))
		}
	}
	next, stop := iter.Pull2(source.Acts(ctx, auditQuery(filter)))
	defer stop()
	entry, err, more := next() // before the header is sent, so that most failures get an error page
	if err != nil {
		return historyError(err)
	}
	response := ec.Response()
	response.Header().Set(echo.HeaderContentType, "text/csv; charset=utf-8")
	response.Header().Set(echo.HeaderContentDisposition, `attachment; filename="audit-`+c.opts.Now().UTC().Format("20060102T150405Z")+`.csv"`)
	response.WriteHeader(http.StatusOK)
	if ec.Request().Method == http.MethodHead {
		return nil
	}
	w := statecsv.NewWriter(response, statecsv.Acts.Header...)
	for ; more; entry, err, more = next() {
		if err != nil {
			if ec.Request().Context().Err() == nil {
				c.opts.Warn("an export of the audit log failed: " + err.Error())
			}
			abortExport(response, w)
		}
		if err := w.Write(statecsv.Acts.Row(statejson.NewAct(entry))); err != nil {
			return err
		}
	}
	return w.Flush()
}

// abortExport breaks the connection, so that the client reports a failed download. A proxy can hide that, so the file
// also ends with an error message.
func abortExport(response *echo.Response, w statecsv.Writer) {
	if w.Write([]string{incompleteExport}) == nil && w.Flush() == nil {
		_ = http.NewResponseController(response.Writer).Flush() // the connection is about to be closed anyway
	}
	panic(http.ErrAbortHandler)
}
