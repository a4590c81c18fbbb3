package io.sierradb;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;

/**
 * Stands between a read model's handlers and its connection, so that none of their commits goes
 * unnoticed. Their transaction has a mark in the model's row, which a commit makes visible. A
 * rollback removes the mark, so a commit after it would store rows that each retry stores again.
 * Such a commit is refused, and so is autocommit. A rollback after a commit leaves the mark, but
 * drops the rows of other events, so each rollback is remembered.
 *
 * <p>The connection stays open if a handler closes it, as libraries for SQL do that wrap one.
 */
final class HandlerConnection implements InvocationHandler {
  static final String MISUSE = "a handler must neither commit nor roll back";

  private final ModelTable table;
  private final ModelRow marked;
  private volatile boolean hasRolledBack;

  HandlerConnection(ModelTable table, ModelRow marked) {
    this.table = table;
    this.marked = marked;
  }

  void throwIfRolledBack() {
    if (hasRolledBack) {
      throw new IllegalStateException(MISUSE);
    }
  }

  Connection proxy() {
    return (Connection)
        Proxy.newProxyInstance(
            HandlerConnection.class.getClassLoader(), new Class<?>[] {Connection.class}, this);
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    return switch (method.getName()) {
      case "close" -> null;
      case "equals" -> proxy == arguments[0];
      default -> forward(method, arguments);
    };
  }

  private Object forward(Method method, Object[] arguments) throws Throwable {
    if (commitsUnnoticed(method.getName(), arguments)) {
      throw new IllegalStateException(MISUSE);
    }
    if (method.getName().equals("rollback") && arguments == null) { // not to a savepoint
      hasRolledBack = true;
    }
    try {
      return method.invoke(table.sql, arguments);
    } catch (InvocationTargetException e) {
      throw e.getCause();
    }
  }

  private boolean commitsUnnoticed(String method, Object[] arguments) throws SQLException {
    return method.equals("commit")
        ? !table.replace(marked, marked)
        : method.equals("setAutoCommit") && (Boolean) arguments[0];
  }
}
