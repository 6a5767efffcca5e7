package console

import "github.com/lockctl/lockctl/console/internal/ui"

func (c *Console) jobRoutes() []route {
	return []route{{string(ui.SectionJobs), backendParams, c.panelPage(ui.SectionJobs, "jobs")}}
}
