package ui

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"maps"
	"path"
	"slices"
	"strings"
)

//go:embed assets/console.css assets/console.js assets/history.js assets/markup.js assets/icon.svg
var assetFiles embed.FS

// Assets holds the static files. Each is served under a name that contains a hash of its content, so that browsers can
// cache it forever.
type Assets struct {
	Version string            // changes when any file changes
	names   map[string]string // hashed names by plain name
	files   map[string]Asset  // by hashed name
}

// An Asset is a static file.
type Asset struct {
	ContentType, ETag string
	Data              []byte
}

// Path returns the URL path of the file with the given plain name, relative to [Site.Base].
func (a *Assets) Path(name string) string { return AssetPath + a.names[name] }

// Lookup returns the file with the given hashed name.
func (a *Assets) Lookup(hashed string) (Asset, bool) {
	file, ok := a.files[hashed]
	return file, ok
}

// LoadAssets reads the embedded files.
func LoadAssets() (*Assets, error) {
	types := map[string]string{
		"console.css": "text/css; charset=utf-8",
		"console.js":  "text/javascript; charset=utf-8",
		"history.js":  "text/javascript; charset=utf-8",
		"markup.js":   "text/javascript; charset=utf-8",
		"icon.svg":    "image/svg+xml",
	}
	a := &Assets{names: map[string]string{}, files: map[string]Asset{}}
	all := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(types)) {
		data, err := assetFiles.ReadFile("assets/" + name)
		if err != nil {
			return nil, err
		}
		all.Write(data)
		sum := sha256.Sum256(data)
		hash := hex.EncodeToString(sum[:6])
		ext := path.Ext(name)
		hashed := strings.TrimSuffix(name, ext) + "." + hash + ext
		a.names[name] = hashed
		a.files[hashed] = Asset{ContentType: types[name], ETag: `"` + hash + `"`, Data: data}
	}
	a.Version = hex.EncodeToString(all.Sum(nil)[:6])
	return a, nil
}
