// Package greeter is an operator that writes the message of each Greeting to a ConfigMap.
package greeter

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

// Setup adds the controller and the validating webhook to a manager.
func Setup(manager ctrl.Manager) error {
	webhook := admission.HandlerFunc(func(_ context.Context, request admission.Request) admission.Response {
		if request.Name == "rude" {
			return admission.Denied("greetings must be polite")
		}
		return admission.Allowed("")
	})
	manager.GetWebhookServer().Register("/validate", &admission.Webhook{Handler: webhook})
	return ctrl.NewControllerManagedBy(manager).For(&Greeting{}).Owns(&corev1.ConfigMap{}).
		Complete(reconciler{manager.GetClient()})
}

type reconciler struct{ client.Client }

func (r reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	greeting := &Greeting{}
	if err := r.Get(ctx, request.NamespacedName, greeting); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	message := fmt.Sprintf("%s, %s!", greeting.Spec.Salutation, greeting.Spec.Name)
	configMap := &corev1.ConfigMap{ObjectMeta: ctrl.ObjectMeta{Namespace: request.Namespace, Name: request.Name}}
	_, err := ctrl.CreateOrUpdate(ctx, r, configMap, func() error {
		configMap.Data = map[string]string{"message": message}
		return ctrl.SetControllerReference(greeting, configMap, r.Scheme())
	})
	if err != nil {
		return ctrl.Result{}, err
	}
	greeting.Status.Message = message
	return ctrl.Result{}, r.Status().Update(ctx, greeting)
}
