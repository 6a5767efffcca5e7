import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

/** Usage: Curator SERVERS. Each input byte alternately acquires or releases the lock and prints a line. */
public class Curator {
  public static void main(String[] args) throws Exception {
    try (var client = CuratorFrameworkFactory.newClient(args[0], new RetryOneTime(100))) {
      client.start();
      var mutex = new InterProcessMutex(client, "/locks/payouts");
      while (System.in.read() >= 0) {
        mutex.acquire();
        System.out.println("locked");
        System.in.read();
        mutex.release();
        System.out.println("unlocked");
      }
    }
  }
}
