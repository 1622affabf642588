package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func (d *driver) directory(id string) string {
	return filepath.Join(d.root, id)
}

// create makes a directory, with the files of another one if source is not empty.
func (d *driver) create(id, source string, size int64) error {
	if _, exists := d.sizes[id]; exists {
		return nil
	}
	if _, exists := d.sizes[source]; source != "" && !exists {
		return status.Errorf(codes.NotFound, "%s does not exist", source)
	}
	if err := os.MkdirAll(d.directory(id), 0o755); err != nil {
		return err
	}
	if err := os.Chmod(d.directory(id), 0o777); err != nil {
		return err
	}
	if source != "" {
		if output, err := exec.Command("cp", "-a", d.directory(source)+"/.", d.directory(id)).CombinedOutput(); err != nil {
			return status.Errorf(codes.Internal, "cp: %v: %s", err, output)
		}
	}
	d.sizes[id] = size
	return nil
}

func (d *driver) remove(id string) error {
	if _, exists := d.sizes[id]; !exists {
		return nil
	}
	delete(d.sizes, id)
	return os.RemoveAll(d.directory(id))
}

func (d *driver) ControllerGetCapabilities(
	context.Context, *csi.ControllerGetCapabilitiesRequest,
) (*csi.ControllerGetCapabilitiesResponse, error) {
	response := &csi.ControllerGetCapabilitiesResponse{}
	for _, kind := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		rpc := &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: kind}}
		response.Capabilities = append(response.Capabilities, &csi.ControllerServiceCapability{Type: rpc})
	}
	return response, nil
}

func (d *driver) CreateVolume(_ context.Context, request *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	content := request.GetVolumeContentSource()
	source := content.GetVolume().GetVolumeId() + content.GetSnapshot().GetSnapshotId()
	if err := d.create(request.Name, source, request.GetCapacityRange().GetRequiredBytes()); err != nil {
		return nil, err
	}
	return &csi.CreateVolumeResponse{Volume: &csi.Volume{
		VolumeId:           request.Name,
		CapacityBytes:      d.sizes[request.Name],
		ContentSource:      content,
		AccessibleTopology: []*csi.Topology{d.topology()},
	}}, nil
}

func (d *driver) DeleteVolume(_ context.Context, request *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	return &csi.DeleteVolumeResponse{}, d.remove(request.VolumeId)
}

func (d *driver) ControllerExpandVolume(
	_ context.Context, request *csi.ControllerExpandVolumeRequest,
) (*csi.ControllerExpandVolumeResponse, error) {
	size := request.GetCapacityRange().GetRequiredBytes()
	d.sizes[request.VolumeId] = size
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: size, NodeExpansionRequired: d.expandsOnNode}, nil
}

func (d *driver) CreateSnapshot(_ context.Context, request *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	if err := d.create(request.Name, request.SourceVolumeId, d.sizes[request.SourceVolumeId]); err != nil {
		return nil, err
	}
	return &csi.CreateSnapshotResponse{Snapshot: &csi.Snapshot{
		SnapshotId:     request.Name,
		SourceVolumeId: request.SourceVolumeId,
		SizeBytes:      d.sizes[request.Name],
		CreationTime:   timestamppb.Now(),
		ReadyToUse:     true,
	}}, nil
}

func (d *driver) DeleteSnapshot(_ context.Context, request *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	return &csi.DeleteSnapshotResponse{}, d.remove(request.SnapshotId)
}
