package main

import (
	"path/filepath"
	"slices"
)

// A program is a kind of agent. Its name is also that of the methods and topics that it serves.
type program string

const (
	inGo      program = "go"
	inThreads program = "threads"
	inAsyncio program = "asyncio"
	inNode    program = "node"
	inHTTP    program = "http"
	inRoute   program = "route"
	inGateway program = "gateway"
	inCommand program = "command"
)

// A way is an interface through which programs use Starling.
type way struct {
	name             string
	caller, handlers program
	language         program // stands for its language, in which the agents of NATS and Redis do the same work
}

var (
	viaGo        = way{"Go", inGo, inGo, inGo}
	viaThreads   = way{"Python", inThreads, inThreads, inThreads}
	viaAsyncio   = way{"asyncio", inAsyncio, inAsyncio, inThreads}
	viaNode      = way{"Node", inNode, inNode, inNode}
	viaHTTP      = way{"HTTP", inHTTP, inHTTP, inThreads}
	viaRoute     = way{"route", inHTTP, inRoute, inThreads}
	viaGateway   = way{"gateway", inGateway, inRoute, inThreads}
	viaHandle    = way{"starling handle", inHTTP, inCommand, inThreads}
	viaSubscribe = way{"starling subscribe", inHTTP, inCommand, inThreads}
	viaCommand   = way{"command", inCommand, inGo, inGo}
)

func librariesAnd(more ...way) []way {
	return slices.Concat([]way{viaGo, viaThreads, viaAsyncio, viaNode}, more)
}

// onPeer returns the way that does the same work with NATS or Redis.
func (w way) onPeer() way {
	return way{caller: w.language, handlers: w.language, language: w.language}
}

// libraries has what a language needs. Go needs nothing.
var libraries = map[program]*language{inThreads: python, inNode: nodeJS}

// command returns the command line of an agent on a node of the stage.
func (p program) command(s *stage, node int) []string {
	const sources = "apps/features"
	address, file := s.nodes[node].address, string(p)
	system := "starling"
	if s.product != "" {
		system = s.product
		file = s.product
	}
	switch p {
	case inGo:
		return []string{s.goAgent, system, address}
	case inNode:
		script := filepath.Join(sources, "node", "with_"+system+".mjs")
		return []string{"node", script, address, filepath.Join(s.tree, "clients/node")}
	case inRoute, inGateway:
		address = withPort(s.hosts, endpointPort)[node]
	}
	script := filepath.Join(sources, "python", "with_"+file+".py")
	return []string{filepath.Join(s.tree, "clients/python/.venv/bin/python"), script, address}
}
