-- Prints the events of a table as lines for `sierradb append`. They keep their order and times.
--
--     psql -XAtq -v ON_ERROR_STOP=1 -f from_postgresql.sql "$DATABASE" | sierradb append
--
-- Run it again whenever you like: what is stored already is recognised by its id. Put in the names of your own table
-- and columns. A version counts from 0 here: leave out "- 1" if yours does, too, or the line if there is none. A time
-- needs its zone: a column without one is "created_at AT TIME ZONE 'UTC'".

\set FETCH_COUNT 10000

SELECT json_build_object(
    'stream', stream,
    'version', version - 1,
    'name', type,
    'id', id,
    'timestamp', created_at,
    'payload', coalesce(data::jsonb, '""'),
    'metadata', jsonb_build_object('event_id', id) || coalesce(metadata::jsonb, '{}'))
FROM events
ORDER BY position;
