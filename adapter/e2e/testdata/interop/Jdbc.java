import java.sql.*;
import java.time.OffsetDateTime;
import java.util.*;

/** Queries a node with PostgreSQL's JDBC driver. Arguments: address, tenant, token. */
public class Jdbc {
    static void want(Object got, Object want) {
        if (!String.valueOf(got).equals(String.valueOf(want))) throw new AssertionError("got " + got + ", want " + want);
    }

    static List<String> rows(ResultSet r, String... columns) throws SQLException {
        List<String> values = new ArrayList<>();
        while (r.next()) for (String column : columns) values.add(r.getString(column));
        return values;
    }

    static String state(Statement s, String text) {
        try {
            s.executeQuery(text);
            return "no error";
        } catch (SQLException e) {
            return e.getSQLState();
        }
    }

    public static void main(String[] args) throws Exception {
        TimeZone.setDefault(TimeZone.getTimeZone("Asia/Tokyo"));
        try (Connection c = DriverManager.getConnection("jdbc:postgresql://" + args[0] + "/" + args[1], "anyone", args[2])) {
            DatabaseMetaData m = c.getMetaData();
            want(rows(m.getCatalogs(), "TABLE_CAT"), List.of(args[1]));
            want(rows(m.getSchemas(), "TABLE_SCHEM"), "[information_schema, pg_catalog, public]");
            want(rows(m.getTables(null, "public", "c%", new String[] {"TABLE"}), "TABLE_NAME", "TABLE_TYPE"), "[cpu, TABLE]");
            want(rows(m.getColumns(null, "public", "cpu", "%"), "COLUMN_NAME", "TYPE_NAME"), "[time, timestamptz, value, float8, dc, text, host, text]");
            want(rows(m.getPrimaryKeys(null, "public", "cpu"), "COLUMN_NAME"), "[]");
            want(rows(m.getImportedKeys(null, "public", "cpu"), "FK_NAME"), "[]");
            want(rows(m.getIndexInfo(null, "public", "cpu", false, false), "INDEX_NAME"), "[]");
            want(rows(m.getTypeInfo(), "TYPE_NAME").contains("float8"), true);
            want(m.getSQLKeywords().contains("qualify"), true);
            want(c.getSchema() + " " + c.getTransactionIsolation() + " " + c.isValid(60), "public 2 true");

            OffsetDateTime first = OffsetDateTime.parse("2026-01-02T03:00Z");
            PreparedStatement p = c.prepareStatement("SELECT time, value, dc, 'nan'::double, [host] FROM cpu WHERE host = ? AND time > ? ORDER BY time LIMIT ?");
            for (int i = 0; i < 7; i++) { // The driver switches to a named statement and the binary format after five.
                p.setString(1, "b");
                p.setTimestamp(2, Timestamp.from(first.toInstant()));
                p.setInt(3, 1);
                ResultSet r = p.executeQuery();
                r.next();
                want(Arrays.asList(r.getObject(1, OffsetDateTime.class), r.getDouble(2), r.getString(3), r.getDouble(4)), "[2026-01-02T03:00:30Z, 101.0, null, NaN]");
                want(Arrays.toString((Object[]) r.getArray(5).getArray()), "[b]");
            }

            Statement s = c.createStatement();
            want(state(s, "SELECT * FROM nothing"), "42P01");
            s.setQueryTimeout(1);
            want(state(s, "SELECT max(hash(a.range + b.range)) FROM range(9999999) a, range(9999999) b"), "57014");

            c.setAutoCommit(false);
            s = c.createStatement();
            s.setFetchSize(5);
            want(rows(s.executeQuery("SELECT value FROM cpu"), "value").size(), 16);
            c.commit();
        }
    }
}
