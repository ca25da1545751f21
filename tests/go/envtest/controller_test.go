// A controller that gives each ConfigMap of the namespace "default" one Secret, and its test under
// envtest. With BUG=1, the Secret's name is generated, so a repeated creation makes a second one.
package envtest_test

import (
	"context"
	"os"
	"testing"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

const namespace = "default"

type reconciler struct{ client.Client }

func (r reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	var site core.ConfigMap
	err := r.Get(ctx, request.NamespacedName, &site)
	if err != nil || site.Namespace != namespace || site.Data["state"] == "ready" {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	secret := core.Secret{ObjectMeta: meta.ObjectMeta{Namespace: namespace, Name: site.Name}}
	if os.Getenv("BUG") != "" {
		secret.ObjectMeta = meta.ObjectMeta{Namespace: namespace, GenerateName: site.Name + "-"}
	}
	if err := client.IgnoreAlreadyExists(r.Create(ctx, &secret)); err != nil {
		return ctrl.Result{}, err
	}
	site.Data = map[string]string{"state": "ready"}
	return ctrl.Result{}, r.Update(ctx, &site)
}

func TestController(t *testing.T) {
	RegisterFailHandler(Fail)
	RunSpecs(t, "Controller")
}

var uncached client.Client

var _ = BeforeSuite(func() {
	ctrl.SetLogger(GinkgoLogr)
	environment := envtest.Environment{}
	config, err := environment.Start()
	Expect(err).NotTo(HaveOccurred())
	DeferCleanup(environment.Stop)
	uncached, err = client.New(config, client.Options{})
	Expect(err).NotTo(HaveOccurred())

	manager, err := ctrl.NewManager(config, ctrl.Options{Metrics: metrics.Options{BindAddress: "0"}})
	Expect(err).NotTo(HaveOccurred())
	builder := ctrl.NewControllerManagedBy(manager).For(&core.ConfigMap{})
	Expect(builder.Complete(reconciler{manager.GetClient()})).To(Succeed())
	ctx, stop := context.WithCancel(context.Background())
	DeferCleanup(stop)
	go manager.Start(ctx)
})

var _ = It("creates one secret", func(ctx SpecContext) {
	site := core.ConfigMap{ObjectMeta: meta.ObjectMeta{Namespace: namespace, Name: "web"}}
	Expect(uncached.Create(ctx, &site)).To(Succeed())
	Eventually(func() (string, error) {
		err := uncached.Get(ctx, client.ObjectKeyFromObject(&site), &site)
		return site.Data["state"], err
	}, "20s", "100ms").Should(Equal("ready"))
	Eventually(func() ([]core.Secret, error) {
		var secrets core.SecretList
		err := uncached.List(ctx, &secrets, client.InNamespace(namespace))
		return secrets.Items, err
	}, "5s", "100ms").Should(HaveLen(1))
})
