package kimberlite_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// link is a link in a comment to an identifier of its package.
var link = regexp.MustCompile(`[\s(]\[([A-Z]\w*(?:\.\w+)?)\]`)

// Everything that is exported is documented, and every link in the reference has a target.
func TestTheReferenceIsComplete(t *testing.T) {
	for _, folder := range []string{".", "kimberlitesql", "kimberlitetest"} {
		texts := reference(t, folder)
		for name, text := range texts {
			if strings.TrimSpace(text) == "" {
				t.Errorf("%s: %s is not documented", folder, name)
			}
			for _, found := range link.FindAllStringSubmatch(text, -1) {
				if _, there := texts[found[1]]; !there {
					t.Errorf("%s: %s links to %s, which does not exist", folder, name, found[1])
				}
			}
		}
	}
}

// reference returns the comments of everything that a package exports.
func reference(t *testing.T, folder string) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(folder, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	files := token.NewFileSet()
	var sources []*ast.File
	for _, path := range paths {
		source, err := parser.ParseFile(files, path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(path, "_test.go") {
			sources = append(sources, source)
		}
	}
	pkg, err := doc.NewFromFiles(files, sources, folder)
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{"package " + pkg.Name: pkg.Doc}
	functions, values := pkg.Funcs, append(pkg.Consts, pkg.Vars...)
	for _, kind := range pkg.Types {
		texts[kind.Name] = kind.Doc
		functions = append(functions, kind.Funcs...)
		values = append(values, append(kind.Consts, kind.Vars...)...)
		for _, method := range kind.Methods {
			texts[kind.Name+"."+method.Name] = method.Doc
		}
		ast.Inspect(kind.Decl.Specs[0].(*ast.TypeSpec).Type, func(node ast.Node) bool {
			if field, ok := node.(*ast.Field); ok {
				for _, name := range field.Names {
					if name.IsExported() {
						texts[kind.Name+"."+name.Name] = field.Doc.Text()
					}
				}
			}
			return true
		})
	}
	for _, function := range functions {
		texts[function.Name] = function.Doc
	}
	for _, value := range values {
		for _, spec := range value.Decl.Specs {
			for _, name := range spec.(*ast.ValueSpec).Names {
				texts[name.Name] = value.Doc + spec.(*ast.ValueSpec).Doc.Text()
			}
		}
	}
	return texts
}
