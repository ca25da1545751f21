"""Certificates and revocation lists that change while a node runs."""

import shutil
import ssl

from network import HostsTest, run, wait_until

NAMES = "DNS:h1,DNS:h2,DNS:h3,DNS:kv.example"


class Certificates(HostsTest):
    def issue(self, name, *options):
        place = self.directory / "certs" / name
        place.mkdir(parents=True)
        request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name}"
        run("openssl", *request.split(), "-keyout=tls.key", "-out=tls.crt", *options, cwd=place)
        shutil.copy(place / "../authority/tls.crt", place / "ca.crt")
        return place

    def renew(self, name, usages="serverAuth,clientAuth", names=NAMES):
        """Points the link `current` at a new certificate, and returns that."""
        place = self.issue(
            name,
            "-CA=../authority/tls.crt",
            "-CAkey=../authority/tls.key",
            "-addext=basicConstraints=CA:FALSE",
            f"-addext=extendedKeyUsage={usages}",
            f"-addext=subjectAltName={names}",
        )
        run("ln", "-sfn", name, place / "../current")
        return (place / "tls.crt").read_text()

    def served(self):
        return ssl.get_server_certificate(("h1", 2381))

    def wait_for_log(self, text):
        wait_until(f"h1 logs {text}", lambda: self.served() and text in self.nodes["h1"].output())

    def test_a_node_takes_over_only_a_renewal_that_its_peers_accept(self):
        authority = self.issue("authority")
        first = self.renew("first")
        self.start(*self.NAMES, KVRAFT_TLS=self.directory / "certs/current")
        self.wait_ready(*self.NAMES)
        alias = "--connect-to", "::h1:", "https://kv.example:2381/health"
        run("curl", "-f", "--noproxy", "*", "--cacert", authority / "ca.crt", *alias)
        self.renew("only-server", usages="serverAuth")
        self.wait_for_log("clientAuth")
        self.renew("elsewhere", names="DNS:other.example")
        self.wait_for_log("other.example")
        self.assertEqual(self.served(), first)
        second = self.renew("second")
        wait_until("h1 uses the renewal", lambda: self.served() == second)

    def test_the_certificate_of_an_authority_is_explained_in_words(self):
        self.start("h1", KVRAFT_TLS=self.issue("authority", f"-addext=subjectAltName={NAMES}"))
        wait_until("h1 explains", lambda: "(CA:TRUE): sign" in self.nodes["h1"].output())

    def test_every_revocation_list_counts(self):
        for words in "issue alice", "issue bob", "revoke bob":
            self.kvctl("certs", *words.split(), "--dir", "pki")
        for name in "alice", "h1":
            shutil.copytree(self.directory / "pki/tls" / name, self.directory / "copy" / name)
        self.start_alone(KVRAFT_TLS=self.directory / "copy/h1")
        put = "put", "k", "v", "--cert", "copy/alice/tls.crt", "--key", "copy/alice/tls.key"
        self.kvctl(*put)
        self.kvctl("certs", "revoke", "alice", "--dir", "pki")
        with open(self.directory / "copy/h1/ca.crl", "a") as lists:
            lists.write((self.directory / "pki/tls/h1/ca.crl").read_text())
        wait_until("alice is refused", lambda: "revoked" in self.kvctl(*put, check=False).stderr)
