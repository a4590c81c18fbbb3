CREATE TABLE IF NOT EXISTS students (name varchar PRIMARY KEY, email varchar, balance integer NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS checkpoints (name varchar PRIMARY KEY, checkpoint varchar NOT NULL);
INSERT INTO checkpoints VALUES ('report', '0') ON CONFLICT DO NOTHING;
