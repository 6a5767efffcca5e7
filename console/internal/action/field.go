package action

// A Field is an element of an action's form. Package ui has a template for each type of field.
type Field interface{ field() }

// An Input is a single-line input. It is a number input if Min is set.
type Input struct {
	Name, Label, Hint string
	Default           string // its value until the form is submitted
	Min, Max          string
	Size              string // its width in characters
	Required          bool
	Verbatim          bool // the browser must not correct the text
}

// A Choice is a drop-down list.
type Choice struct {
	Name, Label, Hint string
	Default           string // its value until the form is submitted
	Options           []Option
}

// An Option is one entry of a Choice.
type Option struct{ Value, Label string }

// A Document is a multi-line input for editing a versioned value.
type Document struct {
	Name, Label string
	Current     string // the stored value, or "" if the user may not see it
	Version     uint64 // submitted as the field "version"
}

// Participants lists the holders and waiters of the request's lock, after what blocks the holders.
type Participants struct {
	// Selectable lets the user choose one of them. See [Request.Entry].
	Selectable bool
}

// CurrentState summarizes the request's object.
type CurrentState struct{}

// FreezeScope previews the objects that a freeze of the request's name would cover.
type FreezeScope struct{}

// SelectedItems submits the items that the user has checked as the field "item". See [ItemValue].
type SelectedItems struct{ Values []string }

// DeadLetters lets the user choose a group of dead letters. It submits the group's error as the field "error". For
// every group, it submits the size and error as the field "seen", and the digest and error as the field "digest".
type DeadLetters struct{ Groups []DeadLetterGroup }

// A DeadLetterGroup is the dead letters that have the same [ErrorClass].
type DeadLetterGroup struct {
	Error   string // "" for all dead letters
	Count   int
	Partial bool   // Count covers only the first dead letters of a large queue
	Digest  uint64 // identifies the dead letters that Count covers
}

// A Hidden passes on a parameter of the link that opened the form.
type Hidden struct{ Name, Value string }

func (Hidden) field()        {}
func (Input) field()         {}
func (Choice) field()        {}
func (Document) field()      {}
func (Participants) field()  {}
func (CurrentState) field()  {}
func (FreezeScope) field()   {}
func (SelectedItems) field() {}
func (DeadLetters) field()   {}
