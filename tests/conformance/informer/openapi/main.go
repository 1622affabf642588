// openapi KUBECONFIG [KIND.VERSION.GROUP]... checks that apimachinery can parse a cluster's /openapi/v2, and that the
// document describes the given kinds. Argo CD builds the same parser, and cannot sync anything if that fails.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/kube-openapi/pkg/util/proto"
)

func loadParser(kubeconfig string) (*managedfields.GvkParser, error) {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, err
	}
	client, err := discovery.NewDiscoveryClientForConfig(config)
	if err != nil {
		return nil, err
	}
	document, err := client.OpenAPISchema()
	if err != nil {
		return nil, err
	}
	models, err := proto.NewOpenAPIData(document)
	if err != nil {
		return nil, err
	}
	return managedfields.NewGVKParser(models, false)
}

func check(kubeconfig string, kinds []string) error {
	parser, err := loadParser(kubeconfig)
	if err != nil {
		return fmt.Errorf("cannot load /openapi/v2: %w", err)
	}
	var problems []error
	for _, name := range kinds {
		kind, _ := schema.ParseKindArg(name)
		if kind == nil {
			return fmt.Errorf("%q is not in the form KIND.VERSION.GROUP", name)
		}
		if found := parser.Type(*kind); found == nil || !found.IsValid() {
			problems = append(problems, fmt.Errorf("/openapi/v2 does not describe %s", name))
		}
	}
	return errors.Join(problems...)
}

func main() {
	log.SetFlags(0)
	if len(os.Args) < 2 {
		log.Fatal("usage: openapi KUBECONFIG [KIND.VERSION.GROUP]...")
	}
	if err := check(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}
