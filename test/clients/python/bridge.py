"""Makes the calls that standard input asks for with boto3. ../doc.go describes the lines."""

import base64
import json
import os
import sys
from typing import Any

import boto3
from botocore import xform_name
from botocore.config import Config
from botocore.exceptions import ClientError

sqs = boto3.client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"], config=Config(signature_version="v4"))


def decode_binary(fields: dict[str, Any]) -> dict[str, Any]:
    if "BinaryValue" in fields:
        fields["BinaryValue"] = base64.b64decode(fields["BinaryValue"])
    return fields


def answer(request: dict[str, Any]) -> dict[str, Any]:
    method = xform_name(request["action"])
    try:
        if request.get("presign"):
            return {"output": sqs.generate_presigned_url(method, request["input"], HttpMethod="GET")}
        return {"output": getattr(sqs, method)(**request["input"])}
    except ClientError as e:
        modelled = type(e) is not ClientError
        return {"error": str(e), "code": e.response["Error"]["Code"], "type": type(e).__name__ if modelled else ""}


for line in sys.stdin:
    reply = answer(json.loads(line, object_hook=decode_binary))
    print(json.dumps(reply, default=lambda raw: base64.b64encode(raw).decode()), flush=True)
