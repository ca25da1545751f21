// The tests of test_store.py, for Ginkgo.
package specs

import (
	"os"
	"testing"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var client *clientv3.Client

func TestSpecs(t *testing.T) {
	RegisterFailHandler(Fail)
	RunSpecs(t, "Store Suite")
}

var _ = BeforeSuite(func() {
	var err error
	client, err = clientv3.NewFromURL(os.Getenv("STORE_ADDRESS"))
	Expect(err).NotTo(HaveOccurred())
	DeferCleanup(client.Close)
})

var _ = Describe("a client", func() {
	It("stops at an error [sic]", func(ctx SpecContext) {
		Expect(client.Put(ctx, "a", "")).Error().NotTo(HaveOccurred())
	})

	It("writes once", Label("slow"), func(ctx SpecContext) {
		Eventually(func() (any, error) { return client.Put(ctx, "c", "") }, "20s").ShouldNot(BeNil())
		Eventually(func(g Gomega) {
			found, err := client.Get(ctx, "c")
			g.Expect(err).NotTo(HaveOccurred())
			g.Expect(found.Kvs[0].Version).To(BeEquivalentTo(1))
		}).Should(Succeed())
	})
})
