package console

import (
	"fmt"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/internal/text/storedtext"
)

// warningHeader reports input that was accepted only in part.
const warningHeader = "Lockctl-Warning"

// storedReason returns a request's reason as it will be stored.
func storedReason(ec echo.Context) (reason string, truncated bool) {
	return storedtext.Fit(strings.TrimSpace(ec.FormValue("reason")))
}

// checkReasonLength returns an error message if a browser has submitted a form whose reason would be truncated. A script
// that posts the form can't shorten its reason, so it only gets a warning.
func checkReasonLength(ec echo.Context) (invalid string) {
	if _, truncated := storedReason(ec); !truncated {
		return ""
	}
	if strings.Contains(ec.Request().Header.Get(echo.HeaderAccept), "application/xhtml+xml") { // some HTTP libraries accept text/html
		return fmt.Sprintf("The reason is too long. Shorten it to %d bytes.", storedtext.MaxBytes)
	}
	ec.Response().Header().Set(warningHeader, fmt.Sprintf("the reason is truncated to %d bytes", storedtext.MaxBytes))
	return ""
}
