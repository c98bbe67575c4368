import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.function.*;

/**
 * A library for nodes that run in lockstep with schism. Copy it next to your program. For the protocol, see schism's
 * docs/reference/node-protocol.md, or the README of a course's starter directory. A node must be idle between events:
 * do not use threads, the system clock or randomness other than {@link #random}. A body is a Map whose values are Map,
 * List, String, Long, Double, Boolean or null.
 */
public class Node {
    public record Message(String src, String dest, Map<String, Object> body) {}

    public String id;
    public List<String> ids = new ArrayList<>(), peers = new ArrayList<>(); // all nodes, and all other nodes
    public double now; // this node's clock, in milliseconds; it may be skewed
    public Map<String, Object> disk; // the saved data at startup
    public Map<String, Object> timing; // heartbeat_ms, election_min_ms, election_max_ms of the scenario
    public Map<String, Object> settings; // snapshot_entries, entries_per_message of the run
    public final Random random = new Random(0);
    private final Map<String, Consumer<Message>> handlers = new HashMap<>();
    private final Map<String, Runnable> timers = new HashMap<>();
    private Runnable init = () -> {};
    private Supplier<Map<String, Object>> raftState;
    private List<?> reportedLog = List.of();
    private long reportedSnapshot;
    private final StringBuilder out = new StringBuilder();

    public void on(String type, Consumer<Message> handler) { handlers.put(type, handler); }
    /** Registers the startup handler, which runs once id, peers, disk, timing and settings are set. */
    public void onInit(Runnable handler) { init = handler; }

    /**
     * Registers a function that returns the node's Raft state. It is called after every event. The keys are role, term and
     * voted_for; log, commit_index, next_index and match_index once there is a log; and snapshot_index and
     * snapshot_term once it is compacted. The log lists the entries from index snapshot_index + 1, each a List
     * that starts with its term or a Map with a "term". Never modify an entry.
     */
    public void reportRaft(Supplier<Map<String, Object>> getState) { raftState = getState; }

    /** Writes the state, without the entries that were already reported. */
    private void report(Map<String, Object> state) {
        var log = (List<?>) state.getOrDefault("log", List.of());
        long snapshot = ((Number) state.getOrDefault("snapshot_index", 0)).longValue();
        int kept = 0, limit = snapshot == reportedSnapshot ? Math.min(log.size(), reportedLog.size()) : 0;
        while (kept < limit && log.get(kept).equals(reportedLog.get(kept))) kept++;
        state.putAll(body("log_from", snapshot + kept + 1, "log", log.subList(kept, log.size())));
        write("raft", state);
        reportedLog = new ArrayList<>(log);
        reportedSnapshot = snapshot;
    }

    /** Builds a message body from alternating names and values. */
    public static Map<String, Object> body(Object... pairs) {
        Map<String, Object> body = new LinkedHashMap<>();
        for (int i = 0; i < pairs.length; i += 2) body.put((String) pairs[i], pairs[i + 1]);
        return body;
    }

    private void write(Object... pairs) { json(body(pairs)); out.append('\n'); }
    public void send(String dest, Map<String, Object> body) { write("dest", dest, "body", body); }
    public void broadcast(Map<String, Object> body) { for (String peer : peers) send(peer, body); }

    public void reply(Message message, Map<String, Object> body) {
        body.put("in_reply_to", message.body().get("msg_id"));
        send(message.src(), body);
    }

    /** Sends an error response. The codes are Maelstrom's. */
    public void error(Message message, int code, String text) { reply(message, body("type", "error", "code", code, "text", text)); }

    /** Sets a named timer, replacing any timer with the same name. */
    public void after(double ms, String timer, Runnable handler) { timers.put(timer, handler); write("timer", timer, "after", ms); }

    public void stop(String timer) { timers.remove(timer); write("timer", timer); }
    /** Writes a key to disk, or removes it if the value is null. A power loss may undo this until sync. */
    public void save(String key, Object value) { write("save", key, "value", value); }

    /** Makes all previous saves durable. Later messages are sent after it completes. */
    public void sync() { write("sync", true); }

    /** Reports a role ("leader", "candidate", "follower" or your own) for the viewer and for fault targets. */
    public void role(String name, long term) { write("role", name, "term", term); }

    public void log(String text) { write("log", text); }

    @SuppressWarnings("unchecked")
    public void run() throws IOException {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            var event = (Map<String, Object>) new Parser(line).value();
            now = ((Number) event.get("now_ms")).doubleValue();
            random.setSeed((Long) event.get("random"));
            var body = (Map<String, Object>) event.get("body");
            switch ((String) event.get("event")) {
                case "init" -> {
                    id = (String) body.get("node_id");
                    ids = (List<String>) body.get("node_ids");
                    for (String other : ids) if (!other.equals(id)) peers.add(other);
                    disk = (Map<String, Object>) event.get("disk");
                    timing = (Map<String, Object>) event.get("timing");
                    settings = (Map<String, Object>) event.get("settings");
                    init.run();
                }
                case "timer" -> { var handler = timers.remove(event.get("timer")); if (handler != null) handler.run(); }
                default -> {
                    var message = new Message((String) event.get("src"), (String) event.get("dest"), body);
                    var handler = handlers.get(body.get("type"));
                    if (handler != null) handler.accept(message);
                    else if (body.get("in_reply_to") == null) error(message, 10, "unsupported message type: " + body.get("type"));
                }
            }
            if (raftState != null) report(new TreeMap<>(raftState.get()));
            System.out.write(out.append("{\"done\":true}\n").toString().getBytes(StandardCharsets.UTF_8));
            System.out.flush();
            out.setLength(0);
        }
    }

    private void json(Object value) {
        if (value instanceof Map<?, ?> map) {
            String separator = "{";
            for (var entry : map.entrySet()) { out.append(separator); json(entry.getKey()); out.append(':'); json(entry.getValue()); separator = ","; }
            out.append(map.isEmpty() ? "{}" : "}");
        } else if (value instanceof List<?> list) {
            String separator = "[";
            for (var item : list) { out.append(separator); json(item); separator = ","; }
            out.append(list.isEmpty() ? "[]" : "]");
        } else if (value instanceof String text) {
            out.append('"');
            for (char c : text.toCharArray()) out.append(c < ' ' ? String.format("\\u%04x", (int) c) : c == '"' || c == '\\' ? "\\" + c : "" + c);
            out.append('"');
        } else out.append(value);
    }

    private static class Parser {
        private final String text;
        private int at;
        Parser(String text) { this.text = text; }
        private char next() { while (text.charAt(at) <= ' ') at++; return text.charAt(at); }

        Object value() {
            switch (next()) {
                case '{' -> { var map = new LinkedHashMap<String, Object>(); items('}', () -> { next(); String key = string(); next(); at++; map.put(key, value()); }); return map; }
                case '[' -> { var list = new ArrayList<Object>(); items(']', () -> list.add(value())); return list; }
                case '"' -> { return string(); }
                default -> {
                    int from = at;
                    while (at < text.length() && ",]} ".indexOf(text.charAt(at)) < 0) at++;
                    String token = text.substring(from, at);
                    return switch (token) { case "null" -> null; case "true" -> true; case "false" -> false; default -> number(token); };
                }
            }
        }

        private Object number(String token) { try { return Long.valueOf(token); } catch (NumberFormatException e) { return Double.valueOf(token); } }

        private void items(char end, Runnable item) {
            at++;
            while (next() != end) { item.run(); if (next() == ',') at++; }
            at++;
        }

        private String string() {
            var result = new StringBuilder();
            for (at++; text.charAt(at) != '"'; at++) {
                if (text.charAt(at) != '\\') { result.append(text.charAt(at)); continue; }
                char c = text.charAt(++at);
                if (c == 'u') { result.append((char) Integer.parseInt(text.substring(at + 1, at + 5), 16)); at += 4; }
                else result.append("nrtbf".indexOf(c) < 0 ? c : "\n\r\t\b\f".charAt("nrtbf".indexOf(c)));
            }
            at++;
            return result.toString();
        }
    }
}
