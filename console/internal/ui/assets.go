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

//go:embed assets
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

// stylesheet is the name of the file that contains the design tokens. It is served together with all other stylesheets.
const stylesheet = "console.css"

var contentTypes = map[string]string{
	".css": "text/css; charset=utf-8",
	".js":  "text/javascript; charset=utf-8",
	".svg": "image/svg+xml",
}

// LoadAssets reads the embedded files.
func LoadAssets() (*Assets, error) {
	contents, err := readAssets()
	if err != nil {
		return nil, err
	}
	a := &Assets{names: map[string]string{}, files: map[string]Asset{}}
	all := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(contents)) {
		data, ext := contents[name], path.Ext(name)
		all.Write(data)
		sum := sha256.Sum256(data)
		hash := hex.EncodeToString(sum[:6])
		hashed := strings.TrimSuffix(name, ext) + "." + hash + ext
		a.names[name] = hashed
		a.files[hashed] = Asset{ContentType: contentTypes[ext], ETag: `"` + hash + `"`, Data: data}
	}
	a.Version = hex.EncodeToString(all.Sum(nil)[:6])
	return a, nil
}

// readAssets returns the content of the files by name, with all stylesheets combined into one.
func readAssets() (map[string][]byte, error) {
	entries, err := assetFiles.ReadDir("assets")
	if err != nil {
		return nil, err
	}
	contents := map[string][]byte{}
	var styles []byte
	for _, entry := range entries {
		data, err := assetFiles.ReadFile("assets/" + entry.Name())
		if err != nil {
			return nil, err
		}
		if name := entry.Name(); name != stylesheet && path.Ext(name) == ".css" {
			styles = append(styles, data...)
		} else {
			contents[name] = data
		}
	}
	contents[stylesheet] = append(contents[stylesheet], styles...)
	return contents, nil
}
