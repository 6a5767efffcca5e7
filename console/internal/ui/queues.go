package ui

import "github.com/a-h/templ"

func queuesPanel(*fleet) templ.Component { return templ.NopComponent }
