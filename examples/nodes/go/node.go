// A library for nodes that run in lockstep with schism. Copy it next to your program.
// For the protocol, see schism's docs/reference/node-protocol.md, or the README of a course's starter directory.
//
//	func main() {
//		node := NewNode()
//		node.On("echo", func(m Message) { node.Reply(m, Body{"type": "echo_ok", "echo": m.Body["echo"]}) })
//		node.Run()
//	}
//
// A node must be idle between events. Do not use goroutines, the system clock or randomness other than node.Random, and
// do not range over maps, whose order differs between processes.
package main

import (
	"bufio"
	"encoding/json"
	"math/rand"
	"os"
	"reflect"
)

// Maelstrom error codes.
const NotSupported, TemporarilyUnavailable, KeyDoesNotExist, PreconditionFailed = 10, 11, 20, 22

type Body map[string]any

// Message is a received message. Its numbers have type json.Number.
type Message struct {
	Src, Dest string
	Body      Body
}

// RaftState is the state that a Raft node reports. Set the fields that the node has.
type RaftState struct {
	Role          string         `json:"role"`
	Term          int            `json:"term"`
	VotedFor      string         `json:"voted_for"` // empty if the node has not voted in this term
	Log           any            `json:"-"`         // a slice of structs with a Term, from index SnapshotIndex + 1
	CommitIndex   int            `json:"commit_index"`
	SnapshotIndex int            `json:"snapshot_index"`
	SnapshotTerm  int            `json:"snapshot_term"`
	NextIndex     map[string]int `json:"next_index"`
	MatchIndex    map[string]int `json:"match_index"`
}

type event struct {
	Message
	Event    string
	Now      float64 `json:"now_ms"`
	Random   int64
	Timer    string
	Disk     map[string]json.RawMessage
	Timing   map[string]float64
	Settings map[string]int
}

type Node struct {
	ID         string
	IDs, Peers []string // all nodes, and all other nodes
	Now        float64  // this node's clock, in milliseconds; it may be skewed
	Disk       map[string]json.RawMessage
	Timing     map[string]float64 // heartbeat_ms, election_min_ms, election_max_ms of the scenario
	Settings   map[string]int     // snapshot_entries, entries_per_message of the run
	Random     *rand.Rand
	init       func()
	handlers   map[string]func(Message)
	timers     map[string]func()
	out        *bufio.Writer
	raftState  func() RaftState
	lastLog    []any // the log in the last report
	lastBase   int   // the snapshot index in the last report
}

func NewNode() *Node {
	return &Node{Random: rand.New(rand.NewSource(0)), handlers: map[string]func(Message){},
		timers: map[string]func(){}, out: bufio.NewWriterSize(os.Stdout, 1<<16)}
}

func (n *Node) On(kind string, handler func(Message)) { n.handlers[kind] = handler }

// OnInit registers the startup handler, which runs once ID, Peers, Disk, Timing and Settings are set.
func (n *Node) OnInit(handler func()) { n.init = handler }

// ReportRaft registers a function that returns the node's Raft state. It is called after every event.
func (n *Node) ReportRaft(getState func() RaftState) { n.raftState = getState }

// report writes the state, without the entries that were already reported.
func (n *Node) report(state RaftState) {
	log, length, kept := reflect.ValueOf(state.Log), 0, 0
	if log.IsValid() {
		length = log.Len()
	}
	for state.SnapshotIndex == n.lastBase && kept < length && kept < len(n.lastLog) &&
		reflect.DeepEqual(n.lastLog[kept], log.Index(kept).Interface()) {
		kept++
	}
	n.lastLog, n.lastBase = n.lastLog[:kept], state.SnapshotIndex
	for at := kept; at < length; at++ {
		n.lastLog = append(n.lastLog, log.Index(at).Interface())
	}
	n.write(Body{"raft": struct {
		RaftState
		From    int   `json:"log_from"`
		Entries []any `json:"log"`
	}{state, state.SnapshotIndex + kept + 1, append([]any{}, n.lastLog[kept:]...)}})
}

func (n *Node) write(line any) {
	if err := json.NewEncoder(n.out).Encode(line); err != nil {
		panic(err)
	}
}

func (n *Node) Send(dest string, body Body) { n.write(Body{"dest": dest, "body": body}) }

func (n *Node) Broadcast(body Body) {
	for _, peer := range n.Peers {
		n.Send(peer, body)
	}
}

func (n *Node) Reply(m Message, body Body) {
	body["in_reply_to"] = m.Body["msg_id"]
	n.Send(m.Src, body)
}

func (n *Node) Error(m Message, code int, text string) {
	n.Reply(m, Body{"type": "error", "code": code, "text": text})
}

// After sets a named timer, replacing any timer with the same name.
func (n *Node) After(ms float64, timer string, handler func()) {
	n.timers[timer] = handler
	n.write(Body{"timer": timer, "after": ms})
}

// Stop cancels a timer.
func (n *Node) Stop(timer string) { n.write(Body{"timer": timer}) }

// Save writes a key to disk, or removes it if value is nil. A power loss may undo this until Sync.
func (n *Node) Save(key string, value any) { n.write(Body{"save": key, "value": value}) }

// Sync makes all previous saves durable. Later messages are sent after it completes.
func (n *Node) Sync() { n.write(Body{"sync": true}) }

// Role reports a role ("leader", "candidate", "follower" or your own) for the viewer and for fault targets.
func (n *Node) Role(name string, term int) { n.write(Body{"role": name, "term": term}) }

// Log writes a human-readable message to the simulator's log.
func (n *Node) Log(text string) { n.write(Body{"log": text}) }

func (n *Node) Run() {
	in := json.NewDecoder(bufio.NewReaderSize(os.Stdin, 1<<16))
	in.UseNumber()
	for {
		var e event
		if in.Decode(&e) != nil {
			return
		}
		n.Now = e.Now
		n.Random.Seed(e.Random)
		n.handle(e)
		if n.raftState != nil {
			n.report(n.raftState())
		}
		n.out.WriteString("{\"done\":true}\n")
		n.out.Flush()
	}
}

func (n *Node) handle(e event) {
	switch e.Event {
	case "init":
		n.ID, n.Disk, n.Timing = e.Body["node_id"].(string), e.Disk, e.Timing
		n.Settings = e.Settings
		for _, id := range e.Body["node_ids"].([]any) {
			n.IDs = append(n.IDs, id.(string))
			if id != n.ID {
				n.Peers = append(n.Peers, id.(string))
			}
		}
		if n.init != nil {
			n.init()
		}
	case "timer":
		if handler := n.timers[e.Timer]; handler != nil {
			delete(n.timers, e.Timer)
			handler()
		}
	case "message":
		kind, _ := e.Body["type"].(string)
		if handler := n.handlers[kind]; handler != nil {
			handler(e.Message)
		} else if e.Body["in_reply_to"] == nil {
			n.Error(e.Message, NotSupported, "unsupported message type: "+kind)
		}
	}
}
