import com.influxdb.client.InfluxDBClientFactory;
import com.influxdb.client.WriteOptions;
import com.influxdb.client.domain.WritePrecision;
import okhttp3.OkHttpClient;
import org.influxdb.BatchOptions;
import org.influxdb.InfluxDB.ResponseFormat;
import org.influxdb.InfluxDBFactory;
import org.influxdb.dto.Point;

// The first argument is JSON or MSGPACK for influxdb-java, or v2 for influxdb-client-java. Both batch and retry.
void main(String[] args) {
    var write = args[0].equals("v2") ? versionTwo(args[1]) : versionOne(args[1], ResponseFormat.valueOf(args[0]));
    for (String batch; (batch = IO.readln()) != null; ) {
        List.of(batch.split(";")).forEach(write);
    }
    System.exit(0);
}

Consumer<String> versionOne(String url, ResponseFormat format) {
    var db = InfluxDBFactory.connect(url, "user", "password", new OkHttpClient.Builder(), format).setDatabase("d");
    db.enableBatch(BatchOptions.DEFAULTS.flushDuration(200).exceptionHandler((_, error) -> IO.println(error)));
    return line -> {
        var parts = line.replace(",n=", " ").replace("value=", "").split(" ");
        var point = Point.measurement(parts[0]).tag("n", parts[1]).time(Long.parseLong(parts[3]), TimeUnit.NANOSECONDS);
        db.write((parts[2].startsWith("\"") ? point.addField("value", parts[2]) : point.addField("value", Double.parseDouble(parts[2]))).build());
    };
}

Consumer<String> versionTwo(String url) {
    var api = InfluxDBClientFactory.create(url, "token".toCharArray(), "org", "d").makeWriteApi(WriteOptions.builder().flushInterval(200).build());
    return line -> api.writeRecord(WritePrecision.NS, line);
}
