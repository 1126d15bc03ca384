// Command control_plane is an ADS server for tests, built on go-control-plane. It serves a given snapshot over mutual
// TLS and reports the streams that it has seen.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/server/v3"
	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/anypb"

	// Register the resource types that a snapshot may contain.
	_ "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/service/runtime/v3"
)

// stream describes one Envoy's gRPC stream.
type stream struct {
	ID       int64  `json:"id"`
	Node     string `json:"node"`
	Epoch    string `json:"epoch"`
	Requests int    `json:"requests"`
	// Nacks holds the error messages of the responses that Envoy rejected.
	Nacks []string `json:"nacks"`
	Open  bool     `json:"open"`
}

type watcher struct {
	sync.Mutex
	streams []*stream
	delay   time.Duration
	// answers selects which of a node's streams get responses: all, oldest or newest.
	answers string
}

func (w *watcher) open(ctx context.Context, id int64, _ string) error {
	given, _ := metadata.FromIncomingContext(ctx)
	w.Lock()
	defer w.Unlock()
	w.streams = append(w.streams, &stream{ID: id, Epoch: strings.Join(given["x-envoy-epoch"], ","), Nacks: []string{}, Open: true})
	return nil
}

func (w *watcher) closed(_ context.Context, id int64, _ *core.Node) {
	w.Lock()
	defer w.Unlock()
	w.find(id).Open = false
}

func (w *watcher) find(id int64) *stream {
	for _, one := range w.streams {
		if one.ID == id {
			return one
		}
	}
	return &stream{}
}

// onRequest records a discovery request. It blocks until the stream may be answered, which delays the response.
func (w *watcher) onRequest(ctx context.Context, id int64, node *core.Node, refused *status.Status) error {
	w.Lock()
	one := w.find(id)
	one.Requests++
	if node.GetId() != "" {
		one.Node = node.GetId()
	}
	if refused != nil {
		one.Nacks = append(one.Nacks, refused.GetMessage())
	}
	delay := w.delay
	w.Unlock()
	time.Sleep(delay)
	for !w.isAnswered(one) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

func (w *watcher) isAnswered(one *stream) bool {
	w.Lock()
	defer w.Unlock()
	for _, other := range w.streams {
		if !other.Open || other.Node != one.Node || other == one {
			continue
		}
		if (w.answers == "oldest" && other.ID < one.ID) || (w.answers == "newest" && other.ID > one.ID) {
			return false
		}
	}
	return true
}

func main() {
	listen := flag.String("listen", "", "address of the control plane")
	control := flag.String("control", "", "address of the HTTP API through which tests set the snapshot and list streams")
	cert, key, ca := flag.String("cert", "", ""), flag.String("key", "", ""), flag.String("ca", "", "")
	flag.Parse()

	snapshots := cache.NewSnapshotCache(true, everyNode{}, nil)
	watched := &watcher{answers: "all"}
	callbacks := server.CallbackFuncs{
		StreamOpenFunc:        watched.open,
		StreamClosedFunc:      watched.closed,
		DeltaStreamOpenFunc:   watched.open,
		DeltaStreamClosedFunc: watched.closed,
		StreamRequestFunc: func(ctx context.Context, id int64, request *discovery.DiscoveryRequest) error {
			return watched.onRequest(ctx, id, request.GetNode(), request.GetErrorDetail())
		},
		StreamDeltaRequestFunc: func(ctx context.Context, id int64, request *discovery.DeltaDiscoveryRequest) error {
			return watched.onRequest(ctx, id, request.GetNode(), request.GetErrorDetail())
		},
	}

	http.HandleFunc("PUT /snapshot", func(answer http.ResponseWriter, request *http.Request) {
		snapshot, err := readSnapshot(request)
		if err == nil {
			err = snapshots.SetSnapshot(request.Context(), "", snapshot)
		}
		if err != nil {
			http.Error(answer, err.Error(), http.StatusBadRequest)
		}
	})
	http.HandleFunc("PUT /behaviour", func(_ http.ResponseWriter, request *http.Request) {
		watched.Lock()
		defer watched.Unlock()
		watched.delay, _ = time.ParseDuration(request.FormValue("delay"))
		watched.answers = request.FormValue("answers")
	})
	http.HandleFunc("GET /streams", func(answer http.ResponseWriter, _ *http.Request) {
		watched.Lock()
		defer watched.Unlock()
		_ = json.NewEncoder(answer).Encode(watched.streams)
	})
	go func() { log.Fatal(http.ListenAndServe(*control, nil)) }()

	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		log.Fatal(err)
	}
	served := grpc.NewServer(grpc.Creds(credentials.NewTLS(mutualTLSConfig(*cert, *key, *ca))), grpc.MaxRecvMsgSize(64<<20))
	discovery.RegisterAggregatedDiscoveryServiceServer(served, server.NewServer(context.Background(), snapshots, callbacks))
	log.Fatal(served.Serve(listener))
}

// everyNode is a node hash that gives all nodes the same snapshot.
type everyNode struct{}

func (everyNode) ID(*core.Node) string { return "" }

func readSnapshot(request *http.Request) (*cache.Snapshot, error) {
	var given []json.RawMessage
	if err := json.NewDecoder(request.Body).Decode(&given); err != nil {
		return nil, err
	}
	byType := map[string][]types.Resource{}
	for _, text := range given {
		packed := &anypb.Any{}
		if err := protojson.Unmarshal(text, packed); err != nil {
			return nil, err
		}
		resource, err := packed.UnmarshalNew()
		if err != nil {
			return nil, err
		}
		byType[packed.GetTypeUrl()] = append(byType[packed.GetTypeUrl()], resource)
	}
	snapshot, err := cache.NewSnapshot(request.FormValue("version"), byType)
	if err != nil {
		return nil, err
	}
	return snapshot, snapshot.Consistent()
}

func mutualTLSConfig(cert, key, ca string) *tls.Config {
	own, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		log.Fatal(err)
	}
	authority, err := os.ReadFile(ca)
	if err != nil {
		log.Fatal(err)
	}
	clients := x509.NewCertPool()
	if !clients.AppendCertsFromPEM(authority) {
		log.Fatal(fmt.Errorf("no certificate in %s", ca))
	}
	return &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: clients, ClientAuth: tls.RequireAndVerifyClientCert}
}
