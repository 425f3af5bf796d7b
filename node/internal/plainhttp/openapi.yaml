openapi: 3.0.3
info:
  title: TierQ over plain HTTP
  version: "1"
  license: {name: Apache-2.0}
  description: >-
    Publish, receive and settle at any full host. A status of 2xx means that all of the request was done.
    An unknown or repeated parameter is refused, and an empty parameter counts as absent.
    Queues and groups are made with the command line or with tierq.v1.
servers:
  - url: http://localhost:7188
security:
  - {}
  - token: []
paths:
  /v1/queues/{queue}/messages:
    post:
      operationId: publish
      summary: Store the request's body as one message, byte for byte.
      parameters:
        - $ref: "#/components/parameters/queue"
        - name: key
          in: query
          description: The key for order and for the partition; at most 255 bytes.
          schema: {type: string}
        - name: delay
          in: query
          description: The time until the message is due; at most the queue's maximum delay.
          schema: {$ref: "#/components/schemas/Duration"}
        - name: ttl
          in: query
          description: The time to live (TTL), counted from when the message is due. The default is the queue's.
          schema: {$ref: "#/components/schemas/Duration"}
        - name: dedup_id
          in: query
          description: >-
            A repeat with this id is stored once, within the queue's dedup window; at most 255 bytes. The request
            header Idempotency-Key has no effect.
          schema: {type: string}
        - name: due
          in: query
          description: The time at which the message is due, in place of delay. A time that is past is due now.
          schema: {type: string, format: date-time, example: "2030-01-02T15:04:05Z"}
        - name: priority
          in: query
          description: 9 goes first. A queue with key order refuses a priority above 0.
          schema: {type: integer, minimum: 0, maximum: 9, default: 0}
        - name: header
          in: query
          description: >-
            Each parameter header[NAME]=VALUE, or header.NAME=VALUE, gives the message a header. A NAME is UTF-8 of 1 to
            255 bytes, and its case is kept. The URL and the request's headers have at most 32 KiB together.
          style: deepObject
          explode: true
          schema: {type: object, maxProperties: 64, additionalProperties: {type: string}}
          example: {kind: welcome}
        - name: traceparent
          in: header
          description: >-
            W3C Trace Context, which is copied into the message's header traceparent. It is left out if it is invalid,
            if header.traceparent is given, or if the message has 64 headers.
          schema: {type: string, maxLength: 255}
        - name: tracestate
          in: header
          description: Copied in the same way, and only together with traceparent.
          schema: {type: string, maxLength: 1024}
      requestBody:
        description: The message. Any Content-Type will do, and none is stored. Content-Encoding is refused.
        content:
          application/json:
            schema: {description: "Any JSON value. Pass the value itself, not its JSON text."}
          application/octet-stream:
            schema: {type: string, format: binary}
      responses:
        "200":
          description: The message is fsynced on a quorum.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Published"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/queues/{queue}/receive:
    post:
      operationId: receive
      summary: Lease messages from all partitions, and wait if none is ready.
      parameters:
        - $ref: "#/components/parameters/queue"
        - $ref: "#/components/parameters/group"
        - name: max
          in: query
          description: The most messages in the answer.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 1}
        - name: wait
          in: query
          description: How long to wait for a first message; 0 to 20s. The default is 5s.
          schema: {$ref: "#/components/schemas/Duration"}
        - name: lease
          in: query
          description: How long the caller may hold each message; at most 12h. The default, and 0, is the group's.
          schema: {$ref: "#/components/schemas/Duration"}
        - name: consumer
          in: query
          description: The caller's name, for a group's limits. A group with a single active consumer needs the name.
          schema: {type: string, maxLength: 80}
        - name: max_bytes
          in: query
          description: The most bytes of bodies, keys and headers. The first message comes whatever its size.
          schema: {type: integer, minimum: 0}
        - name: partition
          in: query
          description: Receive only from this partition.
          schema: {type: integer, minimum: 0}
        - name: min_index
          in: query
          description: Wait until the partition has applied this index, which a publish of tierq.v1 returns.
          schema: {type: string, pattern: "^[0-9]+$"}
        - name: one_per_key
          in: query
          description: In a group with key batches, return only one message of each key.
          schema: {type: boolean, default: false}
        - name: max_per_key
          in: query
          description: In a group with key batches, return at most this many messages of each key.
          schema: {type: integer, minimum: 1}
        - name: keep_turn
          in: query
          description: In a group with key batches, do not move these keys behind the other waiting keys.
          schema: {type: boolean, default: false}
        - name: count_expiry
          in: query
          description: Every lease that runs out uses an attempt, even if several run out together.
          schema: {type: boolean, default: false}
      responses:
        "200":
          description: The leased messages. The list is empty if none came in time.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Received"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/queues/{queue}/ack:
    post:
      operationId: ack
      summary: Finish messages.
      parameters:
        - $ref: "#/components/parameters/queue"
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/receipt"
        - name: live_lease
          in: query
          description: Refuse a lease that has run out, even if the message has not been delivered since.
          schema: {type: boolean, default: false}
        - name: patient
          in: query
          description: Let the ack wait up to 50 ms, so that it shares a write with other acks.
          schema: {type: boolean, default: false}
        - name: late
          in: query
          description: Finish the message even if it was nacked, has been delivered again, or is a dead letter.
          schema: {type: boolean, default: false}
        - $ref: "#/components/parameters/acrossHomes"
      requestBody: {$ref: "#/components/requestBodies/Receipts"}
      responses:
        "200": {$ref: "#/components/responses/Settled"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/queues/{queue}/nack:
    post:
      operationId: nack
      summary: Give messages back, and count a failure for each.
      parameters:
        - $ref: "#/components/parameters/queue"
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/receipt"
        - name: delay
          in: query
          description: >-
            The pause before the next delivery; cut to the queue's maximum delay, or 12h if that is more. The default
            is the group's backoff.
          schema: {$ref: "#/components/schemas/Duration"}
        - $ref: "#/components/parameters/reason"
        - $ref: "#/components/parameters/worker"
        - $ref: "#/components/parameters/acrossHomes"
      requestBody: {$ref: "#/components/requestBodies/Failed"}
      responses:
        "200": {$ref: "#/components/responses/Settled"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/queues/{queue}/release:
    post:
      operationId: release
      summary: Give messages back without counting a failure.
      parameters:
        - $ref: "#/components/parameters/queue"
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/receipt"
        - name: delay
          in: query
          description: >-
            The pause before the next delivery; cut to the queue's maximum delay, or 12h if that is more. The default
            is none.
          schema: {$ref: "#/components/schemas/Duration"}
        - name: hold
          in: query
          description: >-
            What else waits during the delay, which is then cut to 12h: each message's key, or the group in each
            message's partition. A key needs key order, a fair group or a limit per key; otherwise only the message
            waits, and the result has a warning.
          schema: {type: string, enum: [key, group]}
        - name: leaving
          in: query
          description: The name of a single active consumer that stops, in place of receipts.
          schema: {type: string, maxLength: 80}
        - name: partition
          in: query
          description: With leaving, give up only this partition.
          schema: {type: integer, minimum: 0}
        - name: unsent
          in: query
          description: No handler has seen the messages, so they do not count against a rate limit.
          schema: {type: boolean, default: false}
        - name: at_lease_end
          in: query
          description: Keep the leases until they run out, and count no attempt then.
          schema: {type: boolean, default: false}
        - name: reason
          in: query
          description: >-
            Why no handler could start the messages, as with an unknown kind. Implies unsent. The host keeps the first
            255 bytes.
          schema: {type: string}
        - name: give_up_after
          in: query
          description: >-
            A message that has been released with a reason for so long becomes a dead letter. The default is 24h.
          schema: {$ref: "#/components/schemas/Duration"}
        - $ref: "#/components/parameters/worker"
        - $ref: "#/components/parameters/acrossHomes"
      requestBody: {$ref: "#/components/requestBodies/Receipts"}
      responses:
        "200": {$ref: "#/components/responses/Settled"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/queues/{queue}/reject:
    post:
      operationId: reject
      summary: Move messages to the dead letters now.
      parameters:
        - $ref: "#/components/parameters/queue"
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/receipt"
        - $ref: "#/components/parameters/reason"
        - $ref: "#/components/parameters/worker"
        - $ref: "#/components/parameters/acrossHomes"
      requestBody: {$ref: "#/components/requestBodies/Failed"}
      responses:
        "200": {$ref: "#/components/responses/Settled"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/queues/{queue}/extend:
    post:
      operationId: extend
      summary: Lengthen leases.
      parameters:
        - $ref: "#/components/parameters/queue"
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/receipt"
        - name: lease
          in: query
          description: >-
            Each lease ends this long from now, and at most 12h after its message was delivered. The default is the
            group's lease. 0 ends the lease now, which counts an attempt.
          schema: {$ref: "#/components/schemas/Duration"}
        - $ref: "#/components/parameters/acrossHomes"
      requestBody: {$ref: "#/components/requestBodies/Receipts"}
      responses:
        "200": {$ref: "#/components/responses/Settled"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/jobs/{id}:
    get:
      operationId: getJob
      summary: Find a message by its id, and return its state and its failed attempts.
      parameters:
        - $ref: "#/components/parameters/id"
      responses:
        "200":
          description: The message, or that it has finished or moved.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FoundJob"}
        default: {$ref: "#/components/responses/Failure"}
    delete:
      operationId: cancelJob
      summary: Remove a message from all its groups. This needs the roles produce and consume, or admin.
      parameters:
        - $ref: "#/components/parameters/id"
        - name: interrupt
          in: query
          description: Also finish a message that a consumer has leased.
          schema: {type: boolean, default: false}
      responses:
        "200":
          description: What has become of the message.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Cancelled"}
        default: {$ref: "#/components/responses/Failure"}
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: >-
        Needed with auth.required. A publish needs the role produce, every other call consume, and a cancel both.
        An operator names a tenant with the header Tierq-Tenant.
  parameters:
    id:
      name: id
      in: path
      required: true
      description: The id, such as mail/0/17, or the idempotency key. Its slashes may be escaped.
      schema: {type: string, maxLength: 128}
    queue:
      name: queue
      in: path
      required: true
      schema: {type: string, minLength: 1, maxLength: 80}
    group:
      name: group
      in: query
      description: The consumer group. The default is $default, which the first receive creates.
      schema: {type: string, maxLength: 80}
    receipt:
      name: receipt
      in: query
      description: One receipt. Several receipts go in the body instead.
      schema: {type: string}
    reason:
      name: reason
      in: query
      description: Why the message failed. The host keeps the first 255 bytes.
      schema: {type: string}
    worker:
      name: worker
      in: query
      description: Names the worker in the history, if the receive has named no consumer. The host keeps 80 bytes.
      schema: {type: string}
    acrossHomes:
      name: across_homes
      in: query
      description: >-
        Accept a lease that has run out or that a crashed host has not recorded, if the message has not been delivered
        since.
      schema: {type: boolean, default: true}
  requestBodies:
    Receipts:
      description: The receipts, unless the parameter has the only one. At most 256 KiB, with any Content-Type.
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [receipts]
            properties:
              receipts: {type: array, minItems: 1, maxItems: 1000, items: {type: string}}
    Failed:
      description: As Receipts, with the details of the failure.
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            properties:
              receipts: {type: array, minItems: 1, maxItems: 1000, items: {type: string}}
              detail: {type: string, description: The stack for the history. The host keeps the first and last 4 KiB.}
  responses:
    Settled:
      description: Every receipt is settled.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Settled"}
    Failure:
      description: The request failed, wholly or in part. After 500 or 504 its outcome can be unknown.
      headers:
        Retry-After:
          description: The seconds to wait before a repeat, if the host knows them.
          schema: {type: integer}
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Failure"}
  schemas:
    Duration:
      type: string
      description: Numbers with the units ms, s, m, h, d or w, or 0. Words such as min and days work too.
      example: 1h30m
    Published:
      type: object
      required: [partition, address, duplicate, id]
      properties:
        id: {type: string, description: QUEUE/PARTITION/ADDRESS.}
        partition: {type: integer}
        address: {type: string, description: "The message's number in its partition, of 64 bits."}
        duplicate: {type: boolean, description: An earlier request with this dedup id has stored the message.}
        data_copies: {type: integer, description: The disks that hold the message.}
        warning: {type: string, description: "The name of a code, such as FOLLOWER_LAG."}
    Received:
      type: object
      required: [messages]
      properties:
        messages: {type: array, items: {$ref: "#/components/schemas/Message"}}
        warning: {type: string, description: "A sentence, if a receive has created $default beside named groups."}
    Message:
      type: object
      description: Bytes come as text if they are UTF-8, and otherwise in the field that ends with _base64.
      required: [receipt, partition, address, attempt, lease_ms, published, id, idempotency_key]
      properties:
        id: {type: string, description: QUEUE/PARTITION/ADDRESS.}
        idempotency_key: {type: string, description: "The same in every delivery, also after a redrive or a move."}
        receipt: {type: string, description: Names this lease in a settle. It needs no escaping in a URL.}
        body: {type: string}
        body_base64: {type: string, format: byte}
        key: {type: string}
        key_base64: {type: string, format: byte}
        headers: {type: array, items: {$ref: "#/components/schemas/Header"}}
        partition: {type: integer}
        address: {type: string, description: "The message's number in its partition, of 64 bits."}
        attempt: {type: integer, description: The first delivery is attempt 1.}
        lease_ms: {type: integer}
        published: {type: string, format: date-time}
        last_failure: {type: string, description: Why the previous delivery failed.}
        max_in_flight_per_key: {type: integer, description: The group's limit for the message's key.}
        priority: {type: integer, description: Absent for 0.}
        first_delivered: {type: string, format: date-time, description: As far as the group's home knows.}
        round: {type: integer, description: How often the message has been redriven. Absent for 0.}
        producer_id: {type: string, description: "The id of an idempotent producer, of 64 bits."}
        seq: {type: string, description: "That producer's sequence number, of 64 bits."}
    State:
      type: string
      enum: [ready, in_flight, retrying, delayed, blocked, dead, finished, moved]
    Job:
      type: object
      required: [id, state]
      properties:
        id: {type: string}
        state: {$ref: "#/components/schemas/State"}
        idempotency_key: {type: string, description: "Absent, like the body, if the message is no longer stored."}
        body: {type: string}
        body_base64: {type: string, format: byte}
        groups: {type: array, items: {$ref: "#/components/schemas/JobInGroup"}}
        history: {type: array, items: {$ref: "#/components/schemas/Attempt"}}
        history_omitted: {type: integer, description: The entries that were dropped from the history.}
        moved_to: {type: array, items: {type: string}, description: The ids that the message has got by leaving.}
        moves_forgotten: {type: boolean, description: The message may have moved too long ago to tell.}
    FoundJob:
      type: object
      description: A Job with the places that it has moved to.
      required: [id, state]
      properties:
        id: {type: string}
        state: {$ref: "#/components/schemas/State"}
        idempotency_key: {type: string, description: "Absent, like the body, if the message is no longer stored."}
        body: {type: string}
        body_base64: {type: string, format: byte}
        groups: {type: array, items: {$ref: "#/components/schemas/JobInGroup"}}
        history: {type: array, items: {$ref: "#/components/schemas/Attempt"}}
        history_omitted: {type: integer, description: The entries that were dropped from the history.}
        moved_to: {type: array, items: {type: string}, description: The ids that the message has got by leaving.}
        moves_forgotten: {type: boolean, description: The message may have moved too long ago to tell.}
        current: {type: array, items: {$ref: "#/components/schemas/Job"}}
    JobInGroup:
      type: object
      required: [group, state]
      properties:
        group: {type: string}
        state: {$ref: "#/components/schemas/State"}
        attempts: {type: integer, description: The attempts that the message has used.}
        reason: {type: string, description: Why the last delivery failed.}
        not_before: {type: string, format: date-time, description: The end of the backoff.}
        consumer: {type: string}
        moved_to: {type: string}
        suspect: {type: boolean, description: The message was lost in repeated crashes of consumers.}
        unhandled_since: {type: string, format: date-time, description: Since when no handler could start it.}
    Attempt:
      type: object
      required: [attempt, outcome, queue, group, started, duration_ms]
      properties:
        attempt: {type: integer}
        outcome: {type: string, enum: [failed, rejected, expired, lost, unhandled]}
        queue: {type: string}
        group: {type: string}
        started: {type: string, format: date-time}
        duration_ms: {type: integer}
        consumer: {type: string}
        reason: {type: string}
        detail: {type: string, description: "The worker's text, such as a stack. Show it as text."}
    Header:
      type: object
      required: [name]
      properties:
        name: {type: string}
        value: {type: string}
        value_base64: {type: string, format: byte}
    Cancelled:
      type: object
      required: [outcome]
      properties:
        outcome:
          type: string
          enum: [cancelled, running, finished]
          description: A running message was left to its consumer, and a finished one had ended already.
    Settled:
      type: object
      required: [results]
      properties:
        results: {type: array, items: {$ref: "#/components/schemas/Result"}}
    Result:
      type: object
      description: The outcome of one receipt. Results are in the order of the request.
      required: [done]
      properties:
        done: {type: boolean}
        already: {type: boolean, description: The message was finished before.}
        error: {$ref: "#/components/schemas/Problem"}
        warning: {type: string, description: "Says what the host has shortened or left out: a delay or a hold."}
        not_before: {type: string, format: date-time, description: The end of the delay of a release.}
        lease_ms: {type: integer, description: "The group's lease, after an extend without a length."}
    Class:
      type: string
      description: What the caller should do.
      enum: [fatal, ask-again, retry, permanent, nothing-to-do, operator]
    Problem:
      type: object
      required: [code, name, text, effect, class]
      properties:
        code: {type: integer}
        name: {type: string}
        text: {type: string}
        effect: {type: string, enum: [none, maybe]}
        class: {$ref: "#/components/schemas/Class"}
    Failure:
      type: object
      required: [code, name, text, effect, class]
      properties:
        code: {type: integer, description: "A number of the registry, which `tierq errors` prints."}
        name: {type: string, example: UNKNOWN_QUEUE}
        text: {type: string, description: "What is wrong, and what to do."}
        effect:
          type: string
          enum: [none, maybe, some]
          description: "none: nothing has changed. maybe: the outcome is unknown. some: see results."
        class: {$ref: "#/components/schemas/Class"}
        retry_after_ms: {type: integer}
        results: {type: array, items: {$ref: "#/components/schemas/Result"}}
