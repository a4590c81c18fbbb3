package io.sierradb;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.CallableStatement;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;
import java.util.function.Consumer;

/**
 * Stands between the handlers of a read model's instance and its connection, so that none of their
 * statements is lost or doubled. A handler gets a proxy of the connection, and so of each statement
 * and result that it reaches from there.
 *
 * <p>The handlers' transaction has a mark in the model's row, which a commit makes visible. A
 * rollback removes the mark, so a commit after it would store rows that each retry stores again.
 * Every call after a rollback is therefore refused, and so is autocommit.
 *
 * <p>A call is late if the handler that got the proxy has returned, unless a later handler makes it
 * on the instance's own thread. A late call is refused, so its change is missing. That fails its
 * transaction or, if that is committed, tears the model.
 *
 * <p>A handler must execute the JDBC batches that it has begun. Their rows would otherwise be lost,
 * or be stored after a later erasure.
 *
 * <p>The connection stays open if a handler closes it, as libraries for SQL do that wrap one.
 */
final class HandlerConnection {
  static final String MISUSE = "a handler must neither commit nor roll back";

  private static final String LATE =
      "sql was used after its handler had returned: a handler must wait for all its statements";
  private static final String UNSENT =
      "a handler has called addBatch, and must call executeBatch before it returns";
  private static final Set<Class<?>> GUARDED =
      Set.of(
          Statement.class,
          PreparedStatement.class,
          CallableStatement.class,
          ResultSet.class,
          DatabaseMetaData.class);

  private enum State {
    OPEN,
    /** The commit may be under way, or may have failed. */
    COMMITTED,
    ROLLED_BACK
  }

  private final Thread own = Thread.currentThread();
  private final Consumer<IllegalStateException> tear;

  /** Other threads hold the read lock during their calls, so that a handler's end can wait. */
  private final ReadWriteLock calls = new ReentrantReadWriteLock();

  /** The driver's statements that have a batch which isn't executed yet. */
  private final Set<Statement> unsent = ConcurrentHashMap.newKeySet();

  private volatile Transaction latest;
  private volatile Loan running;

  /** Must be called on the thread that runs the handlers. */
  HandlerConnection(Consumer<IllegalStateException> tear) {
    this.tear = tear;
  }

  /** Begins to watch the transaction that has just marked the row. */
  Transaction begin(ModelTable table, ModelRow marked) {
    var transaction = new Transaction(table, marked);
    latest = transaction;
    return transaction;
  }

  /** Returns whether there was a batch. A kept statement would add its rows to those of a retry. */
  private boolean dropUnsent() throws SQLException {
    if (unsent.isEmpty()) {
      return false;
    }
    var statements = List.copyOf(unsent);
    unsent.clear();
    for (Statement statement : statements) {
      if (!statement.isClosed()) {
        statement.clearBatch();
      }
    }
    return true;
  }

  /** The handlers' part in the transaction of one batch. */
  final class Transaction {
    private final ModelTable table;
    private final ModelRow marked;
    private volatile boolean hasRolledBack;
    private State state = State.OPEN;
    private IllegalStateException lateness;
    private int lateIndex = -1;

    private Transaction(ModelTable table, ModelRow marked) {
      this.table = table;
      this.marked = marked;
    }

    /** Calls a handler. The index is that of its item in the batch, or -1 for {@code setup}. */
    void lend(int index, ReadModel.Setup handler) throws Exception {
      var loan = new Loan(this, index);
      boolean hasUnsent;
      running = loan;
      try {
        handler.run((Connection) new Guard(loan, null, table.sql, Connection.class).proxy);
      } finally {
        running = null;
        calls.writeLock().lock();
        calls.writeLock().unlock();
        hasUnsent = dropUnsent();
      }
      throwIfSpoiled();
      if (hasUnsent) {
        throw new IllegalStateException(UNSENT);
      }
    }

    /** Precedes the commit. From now on, a late call tears the model. */
    synchronized void seal() {
      throwIfSpoiled();
      state = State.COMMITTED;
    }

    /** Precedes the rollback. Returns the index of the item whose call was late, or else -1. */
    synchronized int abandon() {
      if (state == State.OPEN) {
        state = State.ROLLED_BACK;
      }
      return lateIndex;
    }

    private synchronized boolean isWrittenOff() {
      return state == State.ROLLED_BACK || lateness != null;
    }

    private synchronized void throwIfSpoiled() {
      if (lateness != null) {
        throw lateness;
      }
      throwIfRolledBack();
    }

    private void throwIfRolledBack() {
      if (hasRolledBack) {
        throw new IllegalStateException(MISUSE);
      }
    }

    /** Returns whether the call tears the model, which only a transaction's first one does. */
    private synchronized boolean noteLate(IllegalStateException error, int index) {
      if (lateness != null) {
        return false;
      }
      lateness = error;
      lateIndex = state == State.OPEN ? index : -1;
      return state == State.COMMITTED;
    }
  }

  /** One call of a handler. */
  private record Loan(Transaction transaction, int index) {}

  /** Guards one object of the driver. The parent guards the object that has made it. */
  private final class Guard implements InvocationHandler {
    private final Loan loan;
    private final Guard parent;
    private final Object target;
    private final Object proxy;
    private final boolean mayBeKept;

    Guard(Loan loan, Guard parent, Object target, Class<?> type) {
      this.loan = loan;
      this.parent = parent;
      this.target = target;
      mayBeKept = parent != null && Thread.currentThread() == own;
      proxy = Proxy.newProxyInstance(Guard.class.getClassLoader(), new Class<?>[] {type}, this);
    }

    @Override
    public Object invoke(Object self, Method method, Object[] arguments) throws Throwable {
      return switch (method.getName()) {
        case "equals" -> self == arguments[0];
        case "close" -> parent == null ? null : forward(method, arguments);
        case "cancel", "hashCode", "isClosed", "toString" -> forward(method, arguments);
        default -> {
          Loan current = running;
          yield current != null && Thread.currentThread() == own
              ? call(current, method, arguments)
              : callFromElsewhere(method, arguments);
        }
      };
    }

    /** A call that outlasts its handler is late too, since nobody would learn of its failure. */
    private Object callFromElsewhere(Method method, Object[] arguments) throws Throwable {
      calls.readLock().lock();
      try {
        if (running == loan) {
          try {
            return call(loan, method, arguments);
          } finally {
            if (running != loan) {
              loan.transaction.noteLate(new IllegalStateException(LATE), loan.index);
            }
          }
        }
      } finally {
        calls.readLock().unlock();
      }
      throw refuseLate();
    }

    private IllegalStateException refuseLate() {
      var error = new IllegalStateException(LATE);
      // A statement may be kept beyond a rollback or a reset, and then serves a later transaction.
      boolean isKept = mayBeKept && loan.transaction.isWrittenOff();
      if (isKept ? latest.noteLate(error, -1) : loan.transaction.noteLate(error, loan.index)) {
        tear.accept(error);
      }
      return error;
    }

    private Object call(Loan current, Method method, Object[] arguments) throws Throwable {
      Transaction transaction = current.transaction;
      transaction.throwIfRolledBack();
      String name = method.getName();
      if (commitsUnnoticed(transaction, name, arguments)) {
        throw new IllegalStateException(MISUSE);
      }
      if (name.equals("rollback") && arguments == null) { // not to a savepoint
        transaction.hasRolledBack = true;
      }
      if (target instanceof Statement statement && name.endsWith("Batch")) {
        if (name.equals("addBatch")) {
          unsent.add(statement);
        } else { // executeBatch, executeLargeBatch or clearBatch
          unsent.remove(statement);
        }
      }
      if (name.equals("unwrap")
          && arguments[0] instanceof Class<?> type
          && type.isInstance(proxy)) {
        return proxy;
      }
      return guard(current, forward(method, arguments), method.getReturnType());
    }

    private Object guard(Loan current, Object result, Class<?> type) {
      if (result == null || !type.isInterface()) {
        return result;
      }
      if (type == Connection.class) {
        return parent == null ? proxy : parent.guard(current, result, type);
      }
      if (parent != null && result == parent.target) {
        return parent.proxy;
      }
      return GUARDED.contains(type) ? new Guard(current, this, result, type).proxy : result;
    }

    private Object forward(Method method, Object[] arguments) throws Throwable {
      try {
        return method.invoke(target, arguments);
      } catch (InvocationTargetException e) {
        throw e.getCause();
      }
    }
  }

  private static boolean commitsUnnoticed(
      Transaction transaction, String method, Object[] arguments) throws SQLException {
    return method.equals("commit")
        ? !transaction.table.replace(transaction.marked, transaction.marked)
        : method.equals("setAutoCommit") && (Boolean) arguments[0];
  }
}
