import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.OffsetDateTime;

/** Prints what pgjdbc finds in the table visits. The argument is a JDBC URL. */
public class Lookup {
  public static void main(String[] arguments) throws SQLException {
    try (var connection = DriverManager.getConnection(arguments[0])) {
      var columns = connection.getMetaData().getColumns(null, "public", "visits", "data");
      columns.next();
      System.out.println(columns.getString("TYPE_NAME"));
      connection.setAutoCommit(false);
      var query =
          connection.prepareStatement(
              "SELECT id, data ->> 'mrn' FROM visits WHERE subject = ? AND timestamp < ?");
      query.setFetchSize(1);
      // The driver and the server switch to prepared and generic plans after five runs each.
      for (int run = 0; run < 12; run++) {
        query.setString(1, "p3");
        query.setObject(2, OffsetDateTime.now().plusDays(1));
        for (var rows = query.executeQuery(); rows.next(); ) {
          System.out.println(rows.getLong(1) + " " + rows.getString(2));
        }
      }
    }
  }
}
