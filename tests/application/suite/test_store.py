"""An ordinary suite, for pytest and unittest. Only one of its tests has a bug."""

import json
import os
import unittest
import urllib.request


def call(path, **body):
    url = "http://" + os.environ["ETCDCTL_ENDPOINTS"].split(",")[0] + "/v3/kv/" + path
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return json.load(opener.open(url, json.dumps(body).encode()))


class TestStore(unittest.TestCase):
    def test_makes_no_call(self):
        self.assertEqual(len("ab"), 2)

    def test_stops_at_an_error(self):
        self.assertIn("header", call("put", key="YQ=="))

    def test_writes_once(self):
        try:
            call("put", key="Yg==")
        except OSError as error:
            print("retrying after", repr(error))
            call("put", key="Yg==")
        self.assertEqual(call("range", key="Yg==")["kvs"][0]["version"], "1")
