package console

import "github.com/lockctl/lockctl/console/internal/ui"

func (c *Console) queueRoutes() []route {
	return []route{
		{string(ui.SectionQueues), backendParams, c.panelPage(ui.SectionQueues, "queues")},
		{ui.PreviewPath, previewParams, c.previewHandler()},
	}
}
