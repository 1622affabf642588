package example;

import static java.util.concurrent.TimeUnit.MINUTES;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.fabric8.kubeapitest.junit.EnableKubeAPIServer;
import io.fabric8.kubeapitest.junit.KubeConfig;
import io.fabric8.kubernetes.client.Config;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import java.util.Map;
import org.junit.jupiter.api.Test;

@EnableKubeAPIServer
class GreeterTest {
  @KubeConfig static String kubeconfig;

  @Test
  void aGreetingOwnsAConfigMapWithItsMessage() throws Exception {
    try (var client = new KubernetesClientBuilder().withConfig(Config.fromKubeconfig(kubeconfig)).build()) {
      var definition = client.apiextensions().v1().customResourceDefinitions().load("../greetings.yaml");
      definition.create();
      definition.waitUntilCondition(
          crd -> crd.getStatus().getConditions().stream().anyMatch(c -> c.getType().equals("Established")), 1, MINUTES);

      try (var operator = new Greeter(client).start()) {
        var greeting = new Greeting();
        greeting.getMetadata().setName("ada");
        greeting.setSpec(new Greeting.Spec("Ada", null));
        var ada = client.resource(greeting).inNamespace("default");
        ada.create();

        var greeted = ada.waitUntilCondition(current -> current.getStatus() != null, 1, MINUTES);
        assertEquals("Hello, Ada!", greeted.getStatus().message());
        var configMap = client.configMaps().inNamespace("default").withName("ada").get();
        assertEquals(Map.of("message", "Hello, Ada!"), configMap.getData());
        assertEquals(greeted.getMetadata().getUid(), configMap.getMetadata().getOwnerReferences().get(0).getUid());
      }
    }
  }
}
