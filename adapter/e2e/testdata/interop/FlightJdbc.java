import java.lang.reflect.*;
import java.sql.*;
import java.time.Instant;
import java.util.*;

/** Queries a node with the Flight SQL JDBC driver. Arguments: address, tenant, token. */
public class FlightJdbc {
    public static void main(String[] a) throws Exception {
        List<String> failures = new ArrayList<>();
        try (Connection c = DriverManager.getConnection("jdbc:arrow-flight-sql://" + a[0] + "?useEncryption=false&database=" + a[1] + "&token=" + a[2])) {
            Timestamp from = Timestamp.from(Instant.parse("2026-01-03T03:01:00Z"));
            for (String parameter : List.of("?", "?::timestamptz")) {
                try (PreparedStatement p = c.prepareStatement("SELECT count(*), min(time) FROM cpu WHERE time >= " + parameter)) {
                    p.setTimestamp(1, from);
                    try (ResultSet r = p.executeQuery()) {
                        r.next();
                        if (r.getLong(1) != 4 || !from.equals(r.getObject(2))) failures.add(r.getLong(1) + " rows from " + r.getObject(2));
                    }
                }
            }
            DatabaseMetaData meta = c.getMetaData();
            for (Method getter : DatabaseMetaData.class.getMethods()) {
                try {
                    if (getter.getParameterCount() == 0 && getter.invoke(meta) instanceof ResultSet r) r.close();
                } catch (InvocationTargetException e) {
                    failures.add(getter.getName() + ": " + e.getCause());
                }
            }
            try (ResultSet keys = meta.getCrossReference(null, null, "cpu", null, null, "cpu"); ResultSet columns = meta.getColumns(null, null, "cpu", "host")) {
                if (keys.next() || !columns.next() || meta.supportsTransactions() || !meta.nullsAreSortedAtEnd()) failures.add("wrong metadata");
            }
        }
        if (!failures.isEmpty()) throw new AssertionError(String.join("\n", failures));
    }
}
