import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.jdbc.JdbcLockProvider;
import org.postgresql.ds.PGSimpleDataSource;

/** Usage: ShedLock JDBC-URL. Each input byte alternately acquires or releases the lock and prints a line. */
public class ShedLock {
  public static void main(String[] args) throws Exception {
    var database = new PGSimpleDataSource();
    database.setURL(args[0]);
    var locks = new JdbcLockProvider(JdbcLockProvider.Configuration.builder(database).usingDbTime().build());
    while (System.in.read() >= 0) {
      var payouts = new LockConfiguration(Instant.now(), "payouts", Duration.ofHours(1), Duration.ZERO);
      SimpleLock lock;
      while ((lock = locks.lock(payouts).orElse(null)) == null) {
        Thread.sleep(20);
      }
      System.out.println("locked");
      System.in.read();
      lock.unlock();
      System.out.println("unlocked");
    }
  }
}
