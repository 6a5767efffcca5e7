package console

import (
	"github.com/a-h/templ"
	"github.com/labstack/echo/v4"
)

func (c *Console) contentionRoutes() []route { return nil }

func (c *Console) overviewTrends(echo.Context, string) templ.Component { return templ.NopComponent }
