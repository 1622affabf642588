package greeter

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes/scheme"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
)

func TestGreeter(t *testing.T) {
	env, c := start(t)
	ctx, key := t.Context(), client.ObjectKey{Namespace: "default", Name: "ada"}

	greeting := newGreeting("ada", "Ada")
	must(t, c.Create(ctx, greeting))
	eventually(t, "the status has the message", func() bool {
		return c.Get(ctx, key, greeting) == nil && greeting.Status.Message == "Hello, Ada!"
	})

	configMap := &corev1.ConfigMap{}
	must(t, c.Get(ctx, key, configMap))
	must(t, c.Delete(ctx, configMap))
	eventually(t, "the ConfigMap is restored", func() bool { return c.Get(ctx, key, configMap) == nil })

	if err := c.Create(ctx, newGreeting("empty", "")); !apierrors.IsInvalid(err) {
		t.Errorf("the schema must reject an empty name: %v", err)
	}
	eventually(t, "the webhook rejects a rude greeting", func() bool {
		err := c.Create(ctx, newGreeting("rude", "you"), client.DryRunAll)
		return err != nil && strings.Contains(err.Error(), "must be polite")
	})

	user, err := env.AddUser(envtest.User{Name: "guest"}, nil)
	must(t, err)
	guest, err := client.New(user.Config(), client.Options{})
	must(t, err)
	if err := guest.Get(ctx, key, greeting); !apierrors.IsForbidden(err) {
		t.Errorf("RBAC must reject a user without a role: %v", err)
	}
}

// start runs the API server from KUBEBUILDER_ASSETS, and the operator.
func start(t *testing.T) (*envtest.Environment, client.Client) {
	AddToScheme(scheme.Scheme)
	env := &envtest.Environment{
		CRDDirectoryPaths:     []string{"../greetings.yaml"},
		WebhookInstallOptions: envtest.WebhookInstallOptions{Paths: []string{"webhook.yaml"}},
	}
	began := time.Now()
	config, err := env.Start()
	must(t, err)
	t.Logf("the environment started in %v", time.Since(began))
	t.Cleanup(func() { must(t, env.Stop()) })

	hooks := env.WebhookInstallOptions
	manager, err := ctrl.NewManager(config, ctrl.Options{
		Metrics: metrics.Options{BindAddress: "0"},
		WebhookServer: webhook.NewServer(webhook.Options{
			Host: hooks.LocalServingHost, Port: hooks.LocalServingPort, CertDir: hooks.LocalServingCertDir,
		}),
	})
	must(t, err)
	must(t, Setup(manager))
	go manager.Start(t.Context())
	eventually(t, "the webhook listens", func() bool { return manager.GetWebhookServer().StartedChecker()(nil) == nil })

	c, err := client.New(config, client.Options{})
	must(t, err)
	return env, c
}

func newGreeting(name, greeted string) *Greeting {
	return &Greeting{ObjectMeta: ctrl.ObjectMeta{Namespace: "default", Name: name}, Spec: GreetingSpec{Name: greeted}}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, description string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within a minute: %s", description)
		}
	}
}
