-- Prints the events of a table as lines for `sierradb append`. They keep their order and times.
--
--     psql -XAtq -v ON_ERROR_STOP=1 -f from_postgresql.sql "$DATABASE" | sierradb append
--
-- Run it again whenever you like: what is stored already is recognised by its id. Put in the names of your own table
-- and columns. A version counts from 0 here: leave out "- 1" if yours does, too, or the line if there is none. A time
-- needs its zone: a column without one is "created_at AT TIME ZONE 'UTC'". Choose the tags before the first run: a
-- later one can't add them, and stops at the first event that differs.
--
-- Content travels as text, so a json, jsonb or text column arrives as PostgreSQL prints it. For a bytea column, write
-- "'payload_hex', encode(data, 'hex')".

\set FETCH_COUNT 10000
\encoding UTF8

SELECT json_build_object(
    'stream', stream,
    'version', version - 1,
    'name', type,
    'id', id,
    'timestamp', created_at,
    'tags', NULL,  -- a text[] column, or an expression: ARRAY['customer:' || (data ->> 'customer')]
    'payload', data::text,
    -- The old id becomes the member event_id, unless the metadata has one or isn't an object.
    'metadata', CASE
        WHEN trimmed IS NULL OR trimmed ~ '^(null|\{\s*\})?$' THEN jsonb_build_object('event_id', id)::text
        WHEN trimmed !~ '^\{.*\}$' THEN metadata::text
        WHEN pg_typeof(metadata) = 'jsonb'::regtype THEN (jsonb_build_object('event_id', id) || trimmed::jsonb)::text
        -- Without its escapes, since -> fails at \u0000.
        WHEN regexp_replace(trimmed, '\\.', '', 'g')::json -> 'event_id' IS NOT NULL THEN metadata::text
        ELSE left(trimmed, -1) || ',"event_id":' || to_json(id)::text || '}'
    END)
FROM events, btrim(metadata::text, E' \t\r\n') AS trimmed
ORDER BY position;
