package main

import (
	"context"
	"flag"
	"log"

	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

type plugin struct {
	registration.UnimplementedRegistrationServer
	name     string
	endpoint string
}

func (p *plugin) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{
		Type:              registration.CSIPlugin,
		Name:              p.name,
		Endpoint:          p.endpoint,
		SupportedVersions: []string{"1.0.0"},
	}, nil
}

func (p *plugin) NotifyRegistrationStatus(
	_ context.Context, status *registration.RegistrationStatus,
) (*registration.RegistrationStatusResponse, error) {
	if !status.PluginRegistered {
		log.Fatalf("the node refuses the driver: %s", status.Error)
	}
	return &registration.RegistrationStatusResponse{}, nil
}

// registrar stands in for node-driver-registrar.
func registrar(flags *flag.FlagSet) func(context.Context) error {
	ignore(flags, "timeout")
	socket := flags.String("csi-address", "", "socket of the driver")
	endpoint := flags.String("kubelet-registration-path", "", "the same socket on the host")
	probes := flags.String("http-endpoint", "", "address for probes")
	return func(ctx context.Context) error {
		if *probes != "" {
			go answerProbes(*probes)
		}
		connection, name, err := connect(ctx, *socket)
		if err != nil {
			return err
		}
		// The driver within the suite has only a few connections.
		_ = connection.Close()
		server := grpc.NewServer()
		registration.RegisterRegistrationServer(server, &plugin{name: name, endpoint: *endpoint})
		return serve(ctx, server, "/registration/"+name+"-reg.sock")
	}
}
