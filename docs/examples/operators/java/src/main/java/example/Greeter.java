package example;

import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.informers.ResourceEventHandler;

/** An operator that writes the message of each Greeting to a ConfigMap. */
public record Greeter(KubernetesClient client) implements ResourceEventHandler<Greeting> {
  public AutoCloseable start() {
    return client.resources(Greeting.class).inAnyNamespace().inform(this);
  }

  @Override
  public void onAdd(Greeting greeting) {
    var message = "%s, %s!".formatted(greeting.getSpec().salutation(), greeting.getSpec().name());
    var configMap = new ConfigMapBuilder()
        .withNewMetadata()
        .withNamespace(greeting.getMetadata().getNamespace())
        .withName(greeting.getMetadata().getName())
        .endMetadata()
        .addToData("message", message)
        .build();
    configMap.addOwnerReference(greeting);
    client.resource(configMap).fieldManager("greeter").serverSideApply();
    client.resource(greeting).editStatus(latest -> {
      latest.setStatus(new Greeting.Status(message));
      return latest;
    });
  }

  @Override
  public void onUpdate(Greeting before, Greeting greeting) {
    onAdd(greeting);
  }

  @Override
  public void onDelete(Greeting greeting, boolean isStateUnknown) {
    // The garbage collector deletes the ConfigMap.
  }
}
