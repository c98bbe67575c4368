// A minimal node that responds to every echo request.
//
//   javac -d /tmp/echo examples/nodes/java/*.java
//   cargo run -- sweep split-brain --system "nodes/echo:java -cp /tmp/echo Echo" --seeds 5
public class Echo {
    public static void main(String[] args) throws Exception {
        var node = new Node();
        node.on("echo", message -> node.reply(message, Node.body("type", "echo_ok", "echo", message.body().get("echo"))));
        node.run();
    }
}
