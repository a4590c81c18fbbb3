package io.sierradb;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLTimeoutException;
import java.sql.Types;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;

/**
 * Reads and changes one read model's row in {@code sierradb_models}, on a connection that it
 * borrows from the application. Closing rolls back, and returns the connection as it came.
 *
 * <p>Only the methods that update the row leave a transaction open, which the caller ends. The
 * row's {@code source} is the fingerprint of the model's key and filters.
 *
 * <p>The table is the one in the connection's current schema, where {@code setup} creates the
 * model's tables too. Each statement names that schema, since a bare name would also find the table
 * of a later one in the search path.
 */
final class ModelTable implements AutoCloseable {
  /** How to reach a model's row. {@code borrowed} has the connections that models are using. */
  record Address(
      ReadModel.Connector connector,
      Set<Object> borrowed,
      String name,
      String source,
      long stallMs) {
    ModelTable open() throws SQLException {
      Connection sql = connector.connect();
      if (sql == null || !borrowed.add(sql)) {
        throw new Misuse(
            name + " needs a connection of its own: open a new one, or take one from a pool");
      }
      var table = new ModelTable(this, sql);
      try {
        table.takeOver();
        table.findSchema();
        return table;
      } catch (SQLException | RuntimeException | Error e) {
        table.close();
        throw e;
      }
    }
  }

  /** A mistake of the application, which no retry mends. */
  static final class Misuse extends IllegalStateException {
    private static final long serialVersionUID = 1;

    Misuse(String message) {
      super(message);
    }
  }

  private static final String CREATE =
      """
      CREATE TABLE IF NOT EXISTS sierradb_models (name varchar(64) PRIMARY KEY, source varchar(64),
        checkpoint varchar(128), moved_ms bigint, failure varchar(128), failed_at bigint,
        skipped text, forgets integer)\
      """;
  private static final String INSERT =
      "INSERT INTO sierradb_models VALUES (?, ?, ?, 0, NULL, NULL, '', NULL)";
  private static final String SELECT =
      """
      SELECT source, checkpoint, moved_ms, failure, failed_at, skipped, forgets
      FROM sierradb_models WHERE name = ?\
      """;
  private static final String UPDATE =
      """
      UPDATE sierradb_models
      SET checkpoint = ?, moved_ms = ?, failure = ?, failed_at = ?, skipped = ?, forgets = ?
      WHERE name = ?\
      """;
  // A rebuild passes the same checkpoints again, so the checkpoint alone doesn't identify a row.
  private static final String REPLACE =
      UPDATE + " AND checkpoint = ? AND moved_ms = ? AND skipped = ? AND COALESCE(forgets, 0) = ?";
  private static final String LOCK = "UPDATE sierradb_models SET skipped = skipped WHERE name = ?";
  private static final String TEAR =
      """
      UPDATE sierradb_models SET checkpoint = ?, failure = ?, failed_at = NULL
      WHERE name = ? AND source = ? AND checkpoint <> ?\
      """;
  private static final String LATER_SCHEMAS =
      """
      SELECT nspname FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
      WHERE relname = 'sierradb_models' AND nspname = ANY(current_schemas(false))
        AND nspname <> current_schema() AND has_table_privilege(pg_class.oid, 'SELECT')\
      """;
  // These SQL states are a serialization failure, and PostgreSQL's lock_timeout.
  private static final Set<String> CONTENDED = Set.of("40001", "55P03");

  final Connection sql;
  private final Address address;
  private final String name;
  private String product = "";
  private String table = "sierradb_models";
  private boolean hadAutoCommit;
  private boolean isOwn;
  private boolean isClosed;

  private ModelTable(Address address, Connection sql) {
    this.address = address;
    this.sql = sql;
    name = address.name;
  }

  /** Tells whether a statement has failed only because another transaction has the row. */
  static boolean isContended(SQLException e) {
    return e instanceof SQLTimeoutException || CONTENDED.contains(String.valueOf(e.getSQLState()));
  }

  /** Returns the row, and creates the table if it is missing. Refuses a row of another filter. */
  Optional<ModelRow> read() throws SQLException {
    try {
      Optional<ModelRow> row = select(name);
      if (row.isEmpty()) {
        refuseNamesake();
      }
      return row;
    } catch (SQLException missing) {
      rollBackAfter(missing);
    }
    refuseNamesake();
    try {
      commit(qualified(CREATE));
    } catch (SQLException failure) {
      return readAfter(failure);
    }
    return select(name);
  }

  /** Inserts the row, unless another instance is faster. */
  void create() throws SQLException {
    try {
      commit(qualified(INSERT), name, address.source, ModelRow.NEW.checkpoint());
    } catch (SQLException failure) {
      readAfter(failure).orElseThrow(() -> failure);
    }
  }

  /** Begins a transaction with {@link #replace}. */
  boolean lock(ModelRow old, ModelRow next) throws SQLException {
    limitIdleTime();
    return replace(old, next);
  }

  /** Changes the row, unless it has moved on from {@code old}. */
  boolean replace(ModelRow old, ModelRow next) throws SQLException {
    try (PreparedStatement update = sql.prepareStatement(qualified(REPLACE))) {
      bind(update, next);
      update.setString(8, old.checkpoint());
      update.setLong(9, old.movedMs());
      update.setString(10, old.skipped());
      update.setInt(11, old.forgets() ? 1 : 0);
      return update.executeUpdate() == 1;
    }
  }

  boolean overwrite(ModelRow next) throws SQLException {
    limitIdleTime();
    try (PreparedStatement update = sql.prepareStatement(qualified(UPDATE))) {
      bind(update, next);
      return update.executeUpdate() == 1;
    }
  }

  /** Commits that the model is torn, unless a reset has been faster. */
  void tear(Throwable cause) throws SQLException {
    ModelRow torn = ModelRow.NEW.marked().failing(cause, null);
    limitIdleTime();
    execute(qualified(LOCK), name); // the row is still new while the commit of setup is under way
    execute(
        qualified(TEAR),
        torn.checkpoint(),
        torn.failure(),
        name,
        address.source,
        ModelRow.NEW.checkpoint());
    sql.commit();
  }

  /** Proves that a rollback undoes a change, whatever the driver and its wrappers claim. */
  void checkTransactions() throws SQLException {
    String probe = "probe " + UUID.randomUUID();
    execute(qualified(INSERT), probe, address.source, ModelRow.NEW.checkpoint());
    sql.rollback();
    if (select(probe).isPresent()) {
      commit(qualified("DELETE FROM sierradb_models WHERE name = ?"), probe);
      throw new Misuse(
          name + " needs transactions, but its connection has kept a change after a rollback");
    }
  }

  /** Rolls back. If the connection is lost, it throws the earlier error, which tells why. */
  <X extends Throwable> void rollBackAfter(X earlier) throws X {
    try {
      sql.rollback();
    } catch (SQLException e) {
      throw earlier;
    }
  }

  /** Ends the connection from another thread, if the driver can, and so its transaction. */
  synchronized void abort() {
    try {
      if (!isClosed) {
        sql.abort(Runnable::run);
      }
    } catch (SQLException | RuntimeException e) {
      Session.LOG.debug("{} can't abort its connection: {}", name, e.getClass());
    }
  }

  /** The rollback comes first, because turning autocommit on would commit. */
  @Override
  public void close() {
    synchronized (this) {
      isClosed = true;
    }
    try (sql) {
      try {
        if (isOwn) {
          sql.rollback();
          sql.setAutoCommit(hadAutoCommit);
        }
      } finally {
        address.borrowed.remove(sql); // a pool may hand it out again as soon as it is closed
      }
    } catch (SQLException e) {
      Session.LOG.debug("{} has closed a broken connection: {}", name, e.getClass());
    }
  }

  private void takeOver() throws SQLException {
    product = sql.getMetaData().getDatabaseProductName();
    hadAutoCommit = sql.getAutoCommit();
    if (!hadAutoCommit && isInTransaction()) {
      throw new Misuse(
          name + " got a connection within a transaction, which it would end: give it its own");
    }
    sql.setAutoCommit(false);
    isOwn = true;
  }

  private void findSchema() throws SQLException {
    if (product.equals("PostgreSQL") || product.equals("H2")) {
      String schema = sql.getSchema();
      if (schema == null) {
        throw new Misuse(
            name + " has no schema: its search_path names none that exists and may be used");
      }
      table = tableIn(schema);
    }
  }

  private String qualified(String statement) {
    return statement.replace("sierradb_models", table);
  }

  private static String tableIn(String schema) {
    return '"' + schema.replace("\"", "\"\"") + "\".sierradb_models";
  }

  /** Refuses a new model if a later schema has one of its name, whose tables it would find. */
  private void refuseNamesake() throws SQLException {
    if (!product.equals("PostgreSQL")) {
      return;
    }
    for (String schema : column(LATER_SCHEMAS)) {
      if (column("SELECT name FROM " + tableIn(schema)).contains(name)) {
        throw new Misuse(
            """
            %1$s is a model of the schema %2$s, which isn't the current one: put %2$s first in \
            search_path, take it out, or give this model another name\
            """
                .formatted(name, schema));
      }
    }
    sql.rollback();
  }

  private List<String> column(String select) throws SQLException {
    var values = new ArrayList<String>();
    try (var statement = sql.createStatement();
        ResultSet rows = statement.executeQuery(select)) {
      while (rows.next()) {
        values.add(rows.getString(1));
      }
    }
    return values;
  }

  /** JDBC forbids {@code setReadOnly} within a transaction, but H2 doesn't enforce that. */
  private boolean isInTransaction() throws SQLException {
    if (product.equals("H2")) {
      String select =
          """
          SELECT 1 FROM INFORMATION_SCHEMA.SESSIONS
          WHERE SESSION_ID = SESSION_ID() AND CONTAINS_UNCOMMITTED\
          """;
      try (var statement = sql.createStatement();
          ResultSet rows = statement.executeQuery(select)) {
        return rows.next();
      }
    }
    try {
      sql.setReadOnly(sql.isReadOnly());
      return false;
    } catch (SQLException e) {
      if (String.valueOf(e.getSQLState()).startsWith("25")) { // "invalid transaction state"
        return true;
      }
      throw e;
    }
  }

  /** Makes PostgreSQL end this transaction if its process freezes. */
  private void limitIdleTime() throws SQLException {
    if (product.equals("PostgreSQL")) {
      long ms = Math.min(address.stallMs, Integer.MAX_VALUE);
      execute("SET LOCAL idle_in_transaction_session_timeout = " + ms);
    }
  }

  private void commit(String statement, String... values) throws SQLException {
    limitIdleTime();
    execute(statement, values);
    sql.commit();
  }

  /** A creation may have failed only because another instance has done the same. */
  private Optional<ModelRow> readAfter(SQLException failure) throws SQLException {
    rollBackAfter(failure);
    try {
      return select(name);
    } catch (SQLException e) {
      throw failure;
    }
  }

  private Optional<ModelRow> select(String key) throws SQLException {
    Optional<ModelRow> row;
    try (PreparedStatement select = sql.prepareStatement(qualified(SELECT))) {
      select.setString(1, key);
      try (ResultSet rows = select.executeQuery()) {
        row = rows.next() ? Optional.of(rowOf(rows)) : Optional.empty();
      }
    }
    sql.rollback();
    return row;
  }

  private ModelRow rowOf(ResultSet rows) throws SQLException {
    if (!address.source.equals(rows.getString(1))) {
      throw new Misuse(
          name + " was built with another key or filter: use that, or give this one a new name");
    }
    Long failedAt = rows.getObject(5) == null ? null : rows.getLong(5);
    return new ModelRow(
        rows.getString(2),
        rows.getLong(3),
        rows.getString(4),
        failedAt,
        rows.getString(6),
        rows.getInt(7) == 1);
  }

  private void bind(PreparedStatement update, ModelRow row) throws SQLException {
    update.setString(1, row.checkpoint());
    update.setLong(2, row.movedMs());
    update.setString(3, row.failure());
    update.setObject(4, row.failedAt(), Types.BIGINT);
    update.setString(5, row.skipped());
    update.setObject(6, row.forgets() ? 1 : null, Types.INTEGER);
    update.setString(7, name);
  }

  private void execute(String text, String... values) throws SQLException {
    try (PreparedStatement statement = sql.prepareStatement(text)) {
      for (int at = 0; at < values.length; at++) {
        statement.setString(at + 1, values[at]);
      }
      statement.execute();
    }
  }
}
