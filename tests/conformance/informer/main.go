// informer KUBECONFIG checks that client-go reads the same objects from JSON and from protobuf. With the PID of the
// server as a second argument, it prints the CPU time that an informer of pods and the server take in each format.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"

	apps "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

const rounds = 5

var formats = []string{runtime.ContentTypeJSON, runtime.ContentTypeProtobuf}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func config(format string) *rest.Config {
	config := must(clientcmd.BuildConfigFromFlags("", os.Args[1]))
	config.ContentType, config.QPS, config.DisableCompression = format, -1, true
	return config
}

// read returns the objects of a list, and those of the first events of a watch.
func read(format string, version schema.GroupVersion, resource string) []runtime.Object {
	config := config(format)
	config.GroupVersion, config.NegotiatedSerializer, config.APIPath = &version, scheme.Codecs.WithoutConversion(), "/apis"
	if version.Group == "" {
		config.APIPath = "/api"
	}
	client := must(rest.RESTClientFor(config))
	var served string
	list := client.Get().Resource(resource).Do(context.Background()).ContentType(&served)
	objects := must(meta.ExtractList(must(list.Get())))
	if served != format {
		log.Fatalf("%s are served as %s, not as %s", resource, served, format)
	}
	watch := must(client.Get().Resource(resource).Param("watch", "true").Watch(context.Background()))
	defer watch.Stop()
	for range len(objects) {
		objects = append(objects, (<-watch.ResultChan()).Object)
	}
	for _, object := range objects {
		object.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
		// Protobuf has no kind for an embedded object either.
		if set, ok := object.(*apps.StatefulSet); ok {
			for at := range set.Spec.VolumeClaimTemplates {
				set.Spec.VolumeClaimTemplates[at].SetGroupVersionKind(schema.GroupVersionKind{})
			}
		}
	}
	return objects
}

// compare ends the program if a kind differs. Controllers go on writing, so it tries several times.
func compare() {
	_, groups, err := kubernetes.NewForConfigOrDie(config(formats[0])).ServerGroupsAndResources()
	for _, group := range must(groups, err) {
		version := must(schema.ParseGroupVersion(group.GroupVersion))
		for _, it := range group.APIResources {
			if !slices.Contains(it.Verbs, "watch") || !scheme.Scheme.Recognizes(version.WithKind(it.Kind)) {
				continue
			}
			for attempt := 1; ; attempt++ {
				plain, binary := read(formats[0], version, it.Name), read(formats[1], version, it.Name)
				if equality.Semantic.DeepEqual(plain, binary) {
					log.Printf("%d %s of %s are equal", len(plain)/2, it.Name, version)
					break
				} else if attempt == rounds {
					log.Fatalf("%s differ:\n%v\n%v", it.Name, plain, binary)
				}
			}
		}
	}
}

// micros returns the CPU time of a process.
func micros(pid string) float64 {
	stat := string(must(os.ReadFile("/proc/" + pid + "/stat")))
	fields := strings.Fields(stat[strings.LastIndex(stat, ")")+1:])
	return 1e4 * (must(strconv.ParseFloat(fields[11], 64)) + must(strconv.ParseFloat(fields[12], 64)))
}

// fill starts an informer, and returns the CPU time per pod of this process and of the server until it has all.
func fill(format string) (float64, float64) {
	client, server := micros("self"), micros(os.Args[2])
	factory := informers.NewSharedInformerFactory(kubernetes.NewForConfigOrDie(config(format)), 0)
	store := factory.Core().V1().Pods().Informer().GetStore()
	stop := make(chan struct{})
	defer close(stop)
	factory.Start(stop)
	factory.WaitForCacheSync(stop)
	pods := float64(len(store.ListKeys()))
	return (micros("self") - client) / pods, (micros(os.Args[2]) - server) / pods
}

func main() {
	if len(os.Args) == 2 {
		compare()
		return
	}
	var clients, servers [2][rounds]float64
	for round := range rounds {
		for at, format := range formats {
			clients[at][round], servers[at][round] = fill(format)
		}
	}
	fmt.Println("| CPU per pod, µs | Informer | Server | Together |\n|---|---|---|---|")
	for at, name := range []string{"JSON", "protobuf"} {
		client, server := slices.Sorted(slices.Values(clients[at][:]))[rounds/2], slices.Sorted(slices.Values(servers[at][:]))[rounds/2]
		fmt.Printf("| %s | %.0f | %.0f | %.0f |\n", name, client, server, client+server)
	}
}
