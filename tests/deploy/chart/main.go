// Renders a template of a Helm chart as Helm does: Go's templates, with sprig's functions and toYaml.
//
//	main TEMPLATE VALUES.json RELEASE
package main

import (
	"encoding/json"
	"log"
	"os"
	"strings"
	"text/template"

	"github.com/Masterminds/sprig/v3"
	"go.yaml.in/yaml/v4"
)

func main() {
	text, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	var values map[string]any
	if err := json.Unmarshal([]byte(os.Args[2]), &values); err != nil {
		log.Fatal(err)
	}
	functions := sprig.TxtFuncMap()
	functions["toYaml"] = func(value any) string {
		out, err := yaml.Marshal(value)
		if err != nil {
			log.Fatal(err)
		}
		return strings.TrimSuffix(string(out), "\n")
	}
	parsed, err := template.New("chart").Funcs(functions).Option("missingkey=error").Parse(string(text))
	if err != nil {
		log.Fatal(err)
	}
	data := map[string]any{"Values": values, "Release": map[string]any{"Name": os.Args[3]}}
	if err := parsed.Execute(os.Stdout, data); err != nil {
		log.Fatal(err)
	}
}
