package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

const topologyKey = "topology.hostpath.csi/node"

// driver keeps each volume and each snapshot in a directory. It has no block devices.
type driver struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer

	name          string
	node          string
	root          string
	limit         int64
	expandsOnNode bool

	// lock is held during each call.
	lock sync.Mutex
	// The sizes of volumes and snapshots, by their IDs.
	sizes map[string]int64
	// The paths at which a volume is staged or published.
	staged    map[string]bool
	published map[string]bool
}

// driverProgram stands in for the host-path driver.
func driverProgram(flags *flag.FlagSet) func(context.Context) error {
	d := &driver{sizes: map[string]int64{}, staged: map[string]bool{}, published: map[string]bool{}}
	ignore(flags, "enable-attach", "enable-topology", "check-volume-lifecycle")
	ignore(flags, "enable-controller-modify-volume", "accepted-mutable-parameter-names")
	flags.StringVar(&d.name, "drivername", "", "name of the driver")
	flags.StringVar(&d.node, "nodeid", "", "name of the node")
	flags.StringVar(&d.root, "statedir", "/csi-data-dir", "directory of the volumes")
	flags.Int64Var(&d.limit, "attach-limit", 0, "number of volumes on a node")
	flags.Int64Var(&d.limit, "maxvolumespernode", 0, "the same as attach-limit")
	flags.BoolVar(&d.expandsOnNode, "node-expand-required", false, "leave the end of an expansion to the node")
	endpoint := flags.String("endpoint", "", "socket to serve")
	proxyEndpoint := flags.String("proxy-endpoint", "", "address at which another driver connects to serve the socket")
	return func(ctx context.Context) error {
		if *proxyEndpoint != "" {
			return proxy(ctx, *endpoint, *proxyEndpoint)
		}
		server := grpc.NewServer(grpc.UnaryInterceptor(d.intercept))
		csi.RegisterIdentityServer(server, d)
		csi.RegisterControllerServer(server, d)
		csi.RegisterNodeServer(server, d)
		return serve(ctx, server, *endpoint)
	}
}

// intercept runs one call at a time, and logs it in the form that the suite reads.
func (d *driver) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	d.lock.Lock()
	defer d.lock.Unlock()
	response, err := next(ctx, request)
	outcome := status.Convert(err)
	failure := object{"code": outcome.Code(), "message": outcome.Message()}
	line, _ := json.Marshal(object{"Method": info.FullMethod, "Request": request, "Error": outcome.Message(), "FullError": failure})
	fmt.Printf("gRPCCall: %s\n", line)
	return response, err
}

// proxy joins each client of the socket to a connection that the mock driver within the suite has opened.
func proxy(ctx context.Context, socket, address string) error {
	clients, err := listen(socket)
	if err != nil {
		return err
	}
	servers, err := listen(address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() {
		_ = clients.Close()
		_ = servers.Close()
	})
	for {
		client, err := clients.Accept()
		if err != nil {
			return err
		}
		server, err := servers.Accept()
		if err != nil {
			return err
		}
		go forward(client, server)
		go forward(server, client)
	}
}

func forward(from, to net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
}

func (d *driver) topology() *csi.Topology {
	return &csi.Topology{Segments: map[string]string{topologyKey: d.node}}
}

func (d *driver) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: d.name, VendorVersion: "stand-in"}, nil
}

func (d *driver) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

func (d *driver) GetPluginCapabilities(
	context.Context, *csi.GetPluginCapabilitiesRequest,
) (*csi.GetPluginCapabilitiesResponse, error) {
	response := &csi.GetPluginCapabilitiesResponse{}
	for _, kind := range []csi.PluginCapability_Service_Type{
		csi.PluginCapability_Service_CONTROLLER_SERVICE,
		csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS,
	} {
		service := &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: kind}}
		response.Capabilities = append(response.Capabilities, &csi.PluginCapability{Type: service})
	}
	return response, nil
}
