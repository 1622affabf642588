package main

import (
	"context"
	"os"
	"strings"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// isInline tells the handles that a node makes for inline volumes from those of the provisioner.
func isInline(id string) bool {
	return strings.HasPrefix(id, "csi-")
}

func (d *driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: d.node, MaxVolumesPerNode: d.limit, AccessibleTopology: d.topology()}, nil
}

func (d *driver) NodeGetCapabilities(
	context.Context, *csi.NodeGetCapabilitiesRequest,
) (*csi.NodeGetCapabilitiesResponse, error) {
	response := &csi.NodeGetCapabilitiesResponse{}
	for _, kind := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		csi.NodeServiceCapability_RPC_EXPAND_VOLUME,
		csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		rpc := &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: kind}}
		response.Capabilities = append(response.Capabilities, &csi.NodeServiceCapability{Type: rpc})
	}
	return response, nil
}

func (d *driver) NodeStageVolume(_ context.Context, request *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	if _, exists := d.sizes[request.VolumeId]; !exists {
		return nil, status.Errorf(codes.NotFound, "%s does not exist", request.VolumeId)
	}
	if _, err := os.Stat(request.StagingTargetPath); err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "the node must create the staging path: %v", err)
	}
	d.staged[request.StagingTargetPath] = true
	return &csi.NodeStageVolumeResponse{}, nil
}

func (d *driver) NodeUnstageVolume(
	_ context.Context, request *csi.NodeUnstageVolumeRequest,
) (*csi.NodeUnstageVolumeResponse, error) {
	delete(d.staged, request.StagingTargetPath)
	return &csi.NodeUnstageVolumeResponse{}, nil
}

func (d *driver) NodePublishVolume(
	_ context.Context, request *csi.NodePublishVolumeRequest,
) (*csi.NodePublishVolumeResponse, error) {
	target := request.TargetPath
	if d.published[target] {
		return &csi.NodePublishVolumeResponse{}, nil
	}
	if isInline(request.VolumeId) {
		if err := d.create(request.VolumeId, "", 0); err != nil {
			return nil, err
		}
	} else if !d.staged[request.StagingTargetPath] {
		return nil, status.Errorf(codes.FailedPrecondition, "%s is not staged", request.VolumeId)
	}
	if err := os.Mkdir(target, 0o777); err != nil && !os.IsExist(err) {
		return nil, err
	}
	if err := syscall.Mount(d.directory(request.VolumeId), target, "", syscall.MS_BIND, ""); err != nil {
		return nil, err
	}
	d.published[target] = true
	if request.Readonly {
		// The flags of a mount do not propagate, so the host has to get a mount that is read-only from its start.
		return &csi.NodePublishVolumeResponse{}, d.remountReadOnly(target)
	}
	return &csi.NodePublishVolumeResponse{}, nil
}

// remountReadOnly covers a mount with a read-only copy.
func (d *driver) remountReadOnly(target string) error {
	if err := syscall.Mount("", target, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""); err != nil {
		return err
	}
	return syscall.Mount(target, target, "", syscall.MS_BIND, "")
}

func (d *driver) NodeUnpublishVolume(
	_ context.Context, request *csi.NodeUnpublishVolumeRequest,
) (*csi.NodeUnpublishVolumeResponse, error) {
	target := request.TargetPath
	var err error
	for err == nil {
		err = syscall.Unmount(target, 0)
	}
	if err != syscall.EINVAL && err != syscall.ENOENT {
		return nil, err
	}
	delete(d.published, target)
	if isInline(request.VolumeId) {
		if err := d.remove(request.VolumeId); err != nil {
			return nil, err
		}
	}
	return &csi.NodeUnpublishVolumeResponse{}, os.RemoveAll(target)
}

func (d *driver) NodeExpandVolume(_ context.Context, request *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	if !d.published[request.VolumePath] {
		return nil, status.Errorf(codes.NotFound, "nothing is published at %s", request.VolumePath)
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: request.GetCapacityRange().GetRequiredBytes()}, nil
}
