CREATE TABLE reports (
    id       uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    input    text NOT NULL,
    result   text,
    error    text,  -- of the last failed attempt
    deadline timestamptz NOT NULL DEFAULT now() + interval '1 hour'
);
CREATE VIEW report_status AS
SELECT id, result, error,
       CASE WHEN result IS NOT NULL THEN 'done' WHEN deadline < now() THEN 'overdue' ELSE 'pending' END AS status
FROM reports;
