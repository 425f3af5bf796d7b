CREATE TABLE outbox (
    id      uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    seq     bigint GENERATED ALWAYS AS IDENTITY,
    queue   text NOT NULL,
    kind    text NOT NULL CHECK (octet_length(kind) BETWEEN 1 AND 128),
    key     text CHECK (octet_length(key) <= 255),
    payload json NOT NULL CHECK (octet_length(payload::text) <= 16000000),
    error   text  -- why the queue has refused the row
);
CREATE INDEX ON outbox (queue, seq) WHERE error IS NULL;
