package ui

import "github.com/a-h/templ"

func jobsPanel(*fleet) templ.Component { return templ.NopComponent }
