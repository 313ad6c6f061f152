// This program calls distkv with grpc-go and the code that protoc generates.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"

	pb "example/gen/distkv/v1"
)

const (
	prefix = "grpc-example/"
	// The largest response that a node sends.
	maxResponseBytes = 20<<20 + 512<<10
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: example HOST:PORT")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(address string) error {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	steps := []func(context.Context, *grpc.ClientConn) error{
		putAndGet, conditionalPut, scan, watch, showStatus, compressedPut, largeValue,
	}
	for _, step := range steps {
		if err := step(ctx, conn); err != nil {
			return err
		}
	}
	return nil
}

func putAndGet(ctx context.Context, conn *grpc.ClientConn) error {
	kv, key := pb.NewKvClient(conn), []byte(prefix+"fruit")
	if _, err := kv.Put(ctx, &pb.PutRequest{Key: key, Value: []byte("apple")}); err != nil {
		return err
	}
	got, err := kv.Get(ctx, &pb.GetRequest{Key: key})
	if err != nil {
		return err
	}
	fmt.Printf("get: %s\n", got.GetEntry().GetValue())
	return nil
}

func conditionalPut(ctx context.Context, conn *grpc.ClientConn) error {
	kv, key := pb.NewKvClient(conn), []byte(prefix+"fruit")
	got, err := kv.Get(ctx, &pb.GetRequest{Key: key})
	if err != nil {
		return err
	}
	revision := got.GetEntry().GetRevision()
	// The first put changes the revision, so the second fails.
	for _, value := range []string{"pear", "plum"} {
		_, err := kv.Put(ctx, &pb.PutRequest{Key: key, Value: []byte(value), IfRevision: &revision})
		if err != nil && status.Code(err) != codes.Aborted {
			return err
		}
		fmt.Printf("conditional put of %s: %s\n", value, status.Code(err))
	}
	return nil
}

func scan(ctx context.Context, conn *grpc.ClientConn) error {
	kv, batch := pb.NewKvClient(conn), &pb.BatchRequest{}
	for i := range 2500 {
		key := fmt.Appendf(nil, "%sitem/%04d", prefix, i)
		batch.Changes = append(batch.Changes, &pb.BatchChange{Key: key, Value: []byte("in stock")})
	}
	written, err := kv.Batch(ctx, batch)
	if err != nil {
		return err
	}
	for _, result := range written.Results {
		if problem := result.GetProblem(); problem != nil {
			return errors.New(problem.Message)
		}
	}

	stream, err := kv.Scan(ctx, &pb.ScanRequest{Prefix: []byte(prefix + "item/")})
	if err != nil {
		return err
	}
	for keys, pages := 0, 0; ; pages++ {
		page, err := stream.Recv()
		if err == io.EOF {
			fmt.Printf("scan: %d keys in %d pages\n", keys, pages)
			return nil
		}
		if err != nil {
			return err
		}
		keys += len(page.Pairs)
	}
}

func watch(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // Ends the watch.
	key := []byte(prefix + "light")
	stream, err := pb.NewCoordinationClient(conn).Watch(ctx, &pb.WatchRequest{Target: &pb.WatchRequest_Key{Key: key}})
	if err != nil {
		return err
	}
	// The first response confirms that the watch is active.
	if _, err := stream.Recv(); err != nil {
		return err
	}
	if _, err := pb.NewKvClient(conn).Put(ctx, &pb.PutRequest{Key: key, Value: []byte("green")}); err != nil {
		return err
	}
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if len(response.Events) > 0 {
			fmt.Printf("watch: %s = %s\n", response.Events[0].Key, response.Events[0].Value)
			return nil
		}
	}
}

func showStatus(ctx context.Context, conn *grpc.ClientConn) error {
	response, err := pb.NewClusterClient(conn).GetStatus(ctx, &pb.GetStatusRequest{})
	if err != nil {
		return err
	}
	fmt.Printf("status: %d partitions\n", response.GetNode().GetPartitions())
	for _, member := range response.Members {
		fmt.Printf("member: %s %s\n", member.Address, member.State)
	}
	return nil
}

func compressedPut(ctx context.Context, conn *grpc.ClientConn) error {
	kv, key := pb.NewKvClient(conn), []byte(prefix+"compressed")
	request := &pb.PutRequest{Key: key, Value: bytes.Repeat([]byte("text"), 25_000)}
	if _, err := kv.Put(ctx, request, grpc.UseCompressor(gzip.Name)); err != nil {
		return err
	}
	got, err := kv.Get(ctx, &pb.GetRequest{Key: key})
	if err != nil {
		return err
	}
	fmt.Printf("gzip: %d bytes stored\n", len(got.GetEntry().GetValue()))
	return nil
}

func largeValue(ctx context.Context, conn *grpc.ClientConn) error {
	kv, key := pb.NewKvClient(conn), []byte(prefix+"large")
	value := bytes.Repeat([]byte("data"), 6<<20/4)
	if _, err := kv.Put(ctx, &pb.PutRequest{Key: key, Value: value}); err != nil {
		return err
	}
	_, err := kv.Get(ctx, &pb.GetRequest{Key: key})
	fmt.Printf("6 MiB with the default limit: %s\n", status.Code(err))

	// grpc.WithDefaultCallOptions sets this for a whole connection.
	got, err := kv.Get(ctx, &pb.GetRequest{Key: key}, grpc.MaxCallRecvMsgSize(maxResponseBytes))
	if err != nil {
		return err
	}
	if !bytes.Equal(got.GetEntry().GetValue(), value) {
		return errors.New("the value read differs from the value written")
	}
	fmt.Printf("6 MiB with a raised limit: %d bytes read\n", len(got.Entry.Value))
	return nil
}
