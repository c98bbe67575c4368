// A minimal node that responds to every echo request.
//
// 	cd examples/nodes/go && go build -o /tmp/echo echo.go node.go
// 	cargo run -- sweep split-brain --system nodes/echo:/tmp/echo --seeds 5
package main

func main() {
	node := NewNode()
	node.On("echo", func(m Message) { node.Reply(m, Body{"type": "echo_ok", "echo": m.Body["echo"]}) })
	node.Run()
}
