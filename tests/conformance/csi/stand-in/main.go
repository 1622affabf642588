// Command stand-in takes the place of the programs around CSI that are no Go modules, with the flags that the manifests
// of the e2e suite give them. Its first argument selects the program.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// A program declares its flags, and returns the function that runs after they are parsed.
type program func(flags *flag.FlagSet) func(ctx context.Context) error

func main() {
	programs := map[string]program{"driver": driverProgram, "registrar": registrar, "attacher": attacher, "probe": probe}
	if len(os.Args) < 2 || programs[os.Args[1]] == nil {
		log.Fatal("usage: stand-in driver|registrar|attacher|probe FLAG...")
	}
	flags := flag.NewFlagSet(os.Args[1], flag.ExitOnError)
	ignore(flags, "v")
	run := programs[os.Args[1]](flags)
	_ = flags.Parse(os.Args[2:])
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

// ignore accepts flags of the original that make no difference here.
func ignore(flags *flag.FlagSet, names ...string) {
	for _, name := range names {
		flags.BoolFunc(name, "ignored", func(string) error { return nil })
	}
}

func listen(endpoint string) (net.Listener, error) {
	if address, isTCP := strings.CutPrefix(endpoint, "tcp://"); isTCP {
		return net.Listen("tcp", address)
	}
	path := strings.TrimPrefix(endpoint, "unix://")
	_ = os.Remove(path)
	return net.Listen("unix", path)
}

// serve runs a server until the context ends, and then removes its socket.
func serve(ctx context.Context, server *grpc.Server, endpoint string) error {
	listener, err := listen(endpoint)
	if err != nil {
		return err
	}
	defer listener.Close()
	context.AfterFunc(ctx, server.Stop)
	return server.Serve(listener)
}

// connect waits for a driver, and returns its name.
func connect(ctx context.Context, socket string) (*grpc.ClientConn, string, error) {
	connection, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, "", err
	}
	identity := csi.NewIdentityClient(connection)
	info, err := identity.GetPluginInfo(ctx, &csi.GetPluginInfoRequest{}, grpc.WaitForReady(true))
	return connection, info.GetName(), err
}

// answerProbes answers every HTTP request with 200.
func answerProbes(address string) {
	log.Fatal(http.ListenAndServe(address, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
}

// probe stands in for livenessprobe.
func probe(flags *flag.FlagSet) func(context.Context) error {
	ignore(flags, "csi-address")
	port := flags.Int("health-port", 9808, "port for probes")
	return func(ctx context.Context) error {
		go answerProbes(fmt.Sprintf(":%d", *port))
		<-ctx.Done()
		return nil
	}
}
