// Package grpcclients tests the local API with the gRPC libraries of other languages, without a Starling SDK. Each client generates its
// code from the .proto files, and makes a unary call and a streamed multicall. The libraries come from
// the package registries of their languages. The package also tests examples/java.
package grpcclients
