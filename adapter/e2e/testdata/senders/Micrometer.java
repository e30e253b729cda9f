import io.micrometer.core.instrument.Clock;
import io.micrometer.registry.otlp.OtlpConfig;
import io.micrometer.registry.otlp.OtlpMeterRegistry;

// Micrometer has no scopes, and sets no service.instance.id.
void main(String[] args) {
    var settings = Map.of("otlp.url", args[0] + "/v1/metrics", "otlp.step", "500ms", "otlp.resourceAttributes", "service.name=shop");
    OtlpConfig config = settings::get;
    var registry = new OtlpMeterRegistry(config, Clock.SYSTEM);
    for (String batch; (batch = IO.readln()) != null; ) {
        for (var increase : batch.split(";")) {
            var parts = increase.split(" ");
            registry.counter(parts[1], "n", parts[2]).increment(Double.parseDouble(parts[3]));
        }
    }
    registry.close();
}
