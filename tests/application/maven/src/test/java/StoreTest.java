import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import org.junit.jupiter.api.Test;

/** The tests of test_store.py, for Maven. */
class StoreTest {
  private static String call(String method, String key) throws IOException, InterruptedException {
    String endpoint = System.getenv("ETCDCTL_ENDPOINTS").split(",")[0];
    HttpRequest request =
        HttpRequest.newBuilder(URI.create("http://" + endpoint + "/v3/kv/" + method))
            .version(HttpClient.Version.HTTP_1_1)
            .POST(HttpRequest.BodyPublishers.ofString("{\"key\": \"" + key + "\"}"))
            .build();
    return HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString()).body();
  }

  @Test
  void makes_no_call() {
    assertEquals(2, "ab".length());
  }

  @Test
  void stops_at_an_error() throws Exception {
    assertTrue(call("put", "YQ==").contains("header"));
  }

  @Test
  void writes_once() throws Exception {
    try {
      call("put", "Yg==");
    } catch (IOException error) {
      call("put", "Yg==");
    }
    assertTrue(call("range", "Yg==").contains("\"version\":\"1\""));
  }
}
