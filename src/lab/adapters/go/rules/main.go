// This program copies a student's files into the package "student", and checks the lab's rules.
// Its last arguments are the name of the student's module, which may be empty, and the node's file.
// It prints the paths of the files and the errors as JSON. See compile.ts.
package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const timerRemedy = "Call io.SetTimer(name, ms), and do the work in OnTimer(name)."

// Each pattern matches the import path and the name of functions that a node must not use.
var refusedNames = []struct{ pattern, reason, remedy string }{
	{`^time\.(Now|Since|Until|Sleep|After|Tick|NewT)`, "every run must be repeatable", timerRemedy},
	{`^context\.With(Timeout|Deadline)`, "every run must be repeatable", timerRemedy},
	{`^(math|crypto)/rand\b`, "every run must be repeatable", "Call io.Random()."},
	{`^net\b`, "it simulates the network", "Call io.Send(to, message)."},
	{`^os\.Exit|^log\.Fatal|^runtime\.Goexit`, "it would end all nodes", "Call panic to stop."},
}

// Go has had min and max since 1.21. This file provides one of them for earlier versions.
const builtinSource = `//go:build !go1.21

package student

func %s[T ~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64 | ~float64](best T, others ...T) T {
	for _, other := range others {
		if other %s best {
			best = other
		}
	}
	return best
}
`

var (
	fileSet = token.NewFileSet()
	paths   []string
	reports = []map[string]string{}
)

func finish() {
	must(json.NewEncoder(os.Stdout).Encode(map[string]any{"paths": paths, "errors": reports}))
	os.Exit(0)
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func refuse(node ast.Node, message, remedy string) {
	report("convention", node, message, remedy)
}

func report(kind string, node ast.Node, message, remedy string) {
	trace := fileSet.Position(node.Pos()).String()
	reports = append(reports, map[string]string{"kind": kind, "message": message, "remedy": remedy, "trace": trace})
}

// listPaths returns the node's file and, beside a go.mod, the other files of its package.
func listPaths(entryPath string) []string {
	folder := filepath.Dir(entryPath)
	found := []string{entryPath}
	if _, err := os.Stat(filepath.Join(folder, "go.mod")); err != nil {
		return found
	}
	entries, err := os.ReadDir(folder)
	must(err)
	isSource := regexp.MustCompile(`^[^._].*\.go$`).MatchString
	for _, entry := range entries {
		path := filepath.Join(folder, entry.Name())
		if isSource(entry.Name()) && !strings.HasSuffix(path, "_test.go") && path != entryPath {
			found = append(found, path)
		}
	}
	return found
}

// copyFile gives the copy the package name "student", because a package main cannot be imported.
func copyFile(path string) *ast.File {
	source, err := os.ReadFile(path)
	must(err)
	// Go takes only an extension in small letters.
	copyPath := filepath.Join("student", strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))+".go")
	file, err := parser.ParseFile(fileSet, copyPath, source, 0)
	if errors, ok := err.(scanner.ErrorList); ok {
		reports = []map[string]string{{"kind": "syntax", "message": errors[0].Msg, "trace": errors[0].Pos.String()}}
		finish()
	}

	offset := fileSet.Position(file.Name.Pos()).Offset
	text := string(source[:offset]) + "student" + string(source[offset+len(file.Name.Name):])
	must(os.WriteFile(copyPath, []byte(text), 0o600))
	return file
}

// checkImports refuses the student's own folders, and other modules, whose paths begin with a domain.
func checkImports(file *ast.File, moduleName string) {
	for _, spec := range file.Imports {
		path := strings.Trim(spec.Path.Value, "\"`")
		firstElement, _, _ := strings.Cut(path, "/")
		if strings.Contains(firstElement, ".") || strings.HasPrefix(path, moduleName+"/") {
			remedy := "Import only the standard library. All your files belong beside %s, in one package, with a go.mod."
			report("import", spec, fmt.Sprintf("The lab cannot import %s.", path), fmt.Sprintf(remedy, filepath.Base(paths[0])))
		}
	}
}

// checkCalls refuses goroutines and the names in refusedNames.
func checkCalls(file *ast.File) {
	importPaths := map[string]string{}
	for _, spec := range file.Imports {
		path := strings.Trim(spec.Path.Value, "\"`")
		name := filepath.Base(strings.TrimSuffix(path, "/v2"))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if name == "." {
			refuse(spec, "The lab cannot check a file with a dot import.", "Import the package by its name.")
		}
		importPaths[name] = path
	}

	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.GoStmt:
			refuse(node, "The lab cannot run a goroutine, because a node handles one event at a time.",
				"Call the function directly. io.Send returns at once, and a reply arrives in a later call of OnMessage.")
		case *ast.SelectorExpr:
			// A name with an object is declared in the file, and hides the import.
			if name, ok := node.X.(*ast.Ident); ok && name.Obj == nil && importPaths[name.Name] != "" {
				checkName(node, importPaths[name.Name]+"."+node.Sel.Name)
			}
		}
		return true
	})
}

func checkName(node ast.Node, name string) {
	for _, rule := range refusedNames {
		if regexp.MustCompile(rule.pattern).MatchString(name) {
			refuse(node, fmt.Sprintf("The lab cannot run %s, because %s.", name, rule.reason), rule.remedy)
		}
	}
}

// isErrorValue recognizes errors.New(…), whose value holds no state.
func isErrorValue(value ast.Expr) bool {
	call, ok := value.(*ast.CallExpr)
	if !ok {
		return false
	}
	function, ok := call.Fun.(*ast.SelectorExpr)
	return ok && fmt.Sprint(function.X) == "errors" && function.Sel.Name == "New"
}

// checkVariables refuses package variables. Go cannot load a package once for each node.
func checkVariables(file *ast.File) {
	for _, declaration := range file.Decls {
		group, ok := declaration.(*ast.GenDecl)
		if !ok || group.Tok != token.VAR {
			continue
		}
		for _, spec := range group.Specs {
			values := spec.(*ast.ValueSpec).Values
			for i, name := range spec.(*ast.ValueSpec).Names {
				isError := i < len(values) && isErrorValue(values[i])
				if !isError && name.Name != "Messages" && name.Name != "_" {
					message := fmt.Sprintf("All nodes would share the package variable %s, even after a crash.", name)
					refuse(name, message, "Make it a field of Raft, a constant or a function.")
				}
			}
		}
	}
}

// checkExported refuses a field that JSON would silently drop, in all types that a declaration uses.
func checkExported(name string, declarations map[string]ast.Node) {
	declaration, ok := declarations[name]
	if !ok {
		return
	}
	delete(declarations, name)

	var visit func(node ast.Node) bool
	visit = func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.Field:
			for _, field := range node.Names {
				if !field.IsExported() && field.Name != "_" {
					message := fmt.Sprintf("The field %s of %s would be lost when it is copied as JSON.", field, name)
					refuse(field, message, "Begin its name with a capital letter.")
				}
			}
			ast.Inspect(node.Type, visit)
			return false
		case *ast.Ident:
			checkExported(node.Name, declarations)
		case *ast.InterfaceType, *ast.FuncType:
			return false
		}
		return true
	}
	ast.Inspect(declaration, visit)
}

func main() {
	paths = listPaths(os.Args[len(os.Args)-1])
	declarations := map[string]ast.Node{}
	for _, path := range paths {
		file := copyFile(path)
		checkImports(file, os.Args[len(os.Args)-2])
		checkCalls(file)
		checkVariables(file)
		for name, object := range file.Scope.Objects {
			declarations[name], _ = object.Decl.(ast.Node)
		}
	}

	for name, operator := range map[string]string{"min": "<", "max": ">"} {
		if declarations[name] == nil {
			source := fmt.Sprintf(builtinSource, name, operator)
			must(os.WriteFile(filepath.Join("student", "lab-"+name+".go"), []byte(source), 0o600))
		}
	}

	checkExported("Messages", declarations)
	checkExported("Saved", declarations)
	finish()
}
