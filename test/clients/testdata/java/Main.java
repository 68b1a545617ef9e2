import com.google.protobuf.ByteString;
import io.grpc.ManagedChannel;
import io.grpc.netty.NettyChannelBuilder;
import java.net.InetSocketAddress;
import java.net.URI;
import rowlock.v1.*;

/** Enqueues a task twice with the renamed enum value, and runs it. The argument is the server's API address. */
public class Main {
  public static void main(String[] args) {
    URI address = URI.create("//" + args[0]);
    ManagedChannel channel =
        NettyChannelBuilder.forAddress(new InetSocketAddress(address.getHost(), address.getPort())).usePlaintext().build();
    var tasks = TaskServiceGrpc.newBlockingStub(channel);
    var workers = WorkerServiceGrpc.newBlockingStub(channel);

    var task = NewTask.newBuilder().setQueue("mail").setPayload(ByteString.copyFromUtf8("ann"));
    var request = EnqueueRequest.newBuilder().addTasks(task.setUniqueKey("ann").setUniqueMode(UniqueMode.return_)).build();
    String id = tasks.enqueue(request).getResults(0).getTaskId();
    expect("the second enqueue", tasks.enqueue(request).getResults(0), EnqueueResult.newBuilder().setTaskId(id).setExisting(true).build());

    var worker = WorkerInfo.newBuilder().setWorkerId("java").addQueues(QueueWeight.newBuilder().setQueue("mail"));
    long session = workers.openSession(OpenSessionRequest.newBuilder().setWorker(worker).build()).getSessionId();
    LeasedTask leased = workers.lease(LeaseRequest.newBuilder().setSessionId(session).setWaitSeconds(30).build()).getTasks(0);
    expect("the payload", leased.getPayload().toStringUtf8(), "ann");
    workers.complete(CompleteRequest.newBuilder().setTaskId(id).setToken(leased.getToken()).build());
    expect("the state", tasks.getTask(GetTaskRequest.newBuilder().setId(id).build()).getTask().getState(), Task.State.completed);
    channel.shutdownNow();
  }

  static void expect(String what, Object got, Object want) {
    if (!want.equals(got)) throw new AssertionError(what + " is " + got + ", want " + want);
  }
}
