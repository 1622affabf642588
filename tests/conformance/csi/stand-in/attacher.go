package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	storage "k8s.io/api/storage/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

const (
	finalizer = "external-attacher/stand-in"
	// The annotation that keeps the ID of the node for the detachment, when the CSINode may be gone.
	nodeID = "csi.alpha.kubernetes.io/node-id"
)

type object = map[string]any

type attachments struct {
	client     *kubernetes.Clientset
	controller csi.ControllerClient
}

// attacher stands in for external-attacher.
func attacher(flags *flag.FlagSet) func(context.Context) error {
	ignore(flags, "feature-gates")
	socket := flags.String("csi-address", "", "socket of the driver")
	return func(ctx context.Context) error {
		connection, name, err := connect(ctx, *socket)
		if err != nil {
			return err
		}
		config, err := rest.InClusterConfig()
		if err != nil {
			return err
		}
		all := attachments{kubernetes.NewForConfigOrDie(config), csi.NewControllerClient(connection)}
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			list, err := all.client.StorageV1().VolumeAttachments().List(ctx, meta.ListOptions{})
			if err != nil {
				log.Print(err)
				continue
			}
			for _, attachment := range list.Items {
				if attachment.Spec.Attacher != name || attachment.Spec.Source.PersistentVolumeName == nil {
					continue
				}
				if err := all.reconcile(ctx, &attachment); err != nil {
					log.Printf("%s: %v", attachment.Name, err)
				}
			}
		}
		return nil
	}
}

func (a attachments) reconcile(ctx context.Context, attachment *storage.VolumeAttachment) error {
	isDeleted := attachment.DeletionTimestamp != nil
	if isDeleted && slices.Contains(attachment.Finalizers, finalizer) {
		return a.detach(ctx, attachment)
	}
	if isDeleted || attachment.Status.Attached {
		return nil
	}
	result, err := a.attach(ctx, attachment)
	answer := object{"attached": true, "attachmentMetadata": result, "attachError": nil}
	if err != nil {
		answer = object{"attachError": object{"message": err.Error()}}
	}
	return a.patch(ctx, attachment, object{"status": answer}, "status")
}

func (a attachments) patch(ctx context.Context, attachment *storage.VolumeAttachment, change object, part ...string) error {
	data, err := json.Marshal(change)
	if err != nil {
		return err
	}
	client := a.client.StorageV1().VolumeAttachments()
	_, err = client.Patch(ctx, attachment.Name, types.MergePatchType, data, meta.PatchOptions{}, part...)
	return err
}

func (a attachments) handle(ctx context.Context, attachment *storage.VolumeAttachment) (string, error) {
	name := *attachment.Spec.Source.PersistentVolumeName
	volume, err := a.client.CoreV1().PersistentVolumes().Get(ctx, name, meta.GetOptions{})
	if err != nil {
		return "", err
	}
	if volume.Spec.CSI == nil {
		return "", fmt.Errorf("volume %s has no driver", name)
	}
	return volume.Spec.CSI.VolumeHandle, nil
}

func (a attachments) attach(ctx context.Context, attachment *storage.VolumeAttachment) (map[string]string, error) {
	handle, err := a.handle(ctx, attachment)
	if err != nil {
		return nil, err
	}
	node, err := a.client.StorageV1().CSINodes().Get(ctx, attachment.Spec.NodeName, meta.GetOptions{})
	if err != nil {
		return nil, err
	}
	isOwn := func(driver storage.CSINodeDriver) bool { return driver.Name == attachment.Spec.Attacher }
	at := slices.IndexFunc(node.Spec.Drivers, isOwn)
	if at < 0 {
		return nil, fmt.Errorf("CSINode %s does not have the driver", node.Name)
	}
	id := node.Spec.Drivers[at].NodeID
	metadata := object{"finalizers": []string{finalizer}, "annotations": object{nodeID: id}}
	if err := a.patch(ctx, attachment, object{"metadata": metadata}); err != nil {
		return nil, err
	}
	capability := &csi.VolumeCapability{
		AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{}},
		AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
	}
	request := &csi.ControllerPublishVolumeRequest{VolumeId: handle, NodeId: id, VolumeCapability: capability}
	response, err := a.controller.ControllerPublishVolume(ctx, request)
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	}
	return response.GetPublishContext(), err
}

func (a attachments) detach(ctx context.Context, attachment *storage.VolumeAttachment) error {
	handle, err := a.handle(ctx, attachment)
	if err != nil {
		return err
	}
	request := &csi.ControllerUnpublishVolumeRequest{VolumeId: handle, NodeId: attachment.Annotations[nodeID]}
	_, err = a.controller.ControllerUnpublishVolume(ctx, request)
	if code := status.Code(err); code != codes.OK && code != codes.Unimplemented && code != codes.NotFound {
		return err
	}
	return a.patch(ctx, attachment, object{"metadata": object{"finalizers": nil}})
}
