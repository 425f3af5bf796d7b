"""Takes one message through a client that protoc has generated."""

import os

import grpc
from tierq.v1 import tierq_pb2 as pb
from tierq.v1.tierq_pb2_grpc import GroupServiceStub, QueueServiceStub

channel = grpc.insecure_channel(os.environ["TIERQ_ADDR"])
groups, where = GroupServiceStub(channel), {"queue": "grpc", "group": "g", "forward": True}
QueueServiceStub(channel).Publish(pb.PublishRequest(queue="grpc", messages=[pb.OutMessage(body=b"hi")]))
(message,) = groups.Receive(pb.ReceiveRequest(**where, wait_ms=20_000)).messages
(extended,) = groups.Extend(pb.ExtendRequest(**where, receipts=[message.receipt])).results
acked, refused = groups.Ack(pb.AckRequest(**where, receipts=[message.receipt, "bad"], across_homes=True)).results
print(message.body.decode(), extended.lease_ms, acked.code, getattr(refused, "class"))
