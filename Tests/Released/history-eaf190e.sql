-- The schema of history/mail-DAY.db in data-eaf190e.tar.xz.
PRAGMA journal_mode = WAL;
CREATE TABLE journals (
    key INTEGER PRIMARY KEY, id BLOB NOT NULL UNIQUE, frames INTEGER NOT NULL, nodes TEXT NOT NULL);
CREATE TABLE sums (
    journal INTEGER NOT NULL, hour INTEGER NOT NULL, provider TEXT NOT NULL, upstream TEXT NOT NULL,
    user TEXT NOT NULL, cause TEXT NOT NULL, accepted INTEGER NOT NULL, delivered INTEGER NOT NULL,
    deferred INTEGER NOT NULL, bounced INTEGER NOT NULL, suppressed INTEGER NOT NULL,
    cancelled INTEGER NOT NULL, delays BLOB, example TEXT,
    PRIMARY KEY (journal, hour, provider, upstream, user, cause)) WITHOUT ROWID;
CREATE TABLE complaints (
    hour INTEGER NOT NULL, provider TEXT NOT NULL, upstream TEXT NOT NULL, user TEXT NOT NULL,
    count INTEGER NOT NULL, PRIMARY KEY (hour, provider, upstream, user)) WITHOUT ROWID;
CREATE TABLE names (key INTEGER PRIMARY KEY, text TEXT NOT NULL UNIQUE);
CREATE TABLE mail (
    key INTEGER PRIMARY KEY, id BLOB NOT NULL, journal INTEGER NOT NULL, domain INTEGER NOT NULL,
    local TEXT NOT NULL, sender INTEGER NOT NULL, user INTEGER, size INTEGER NOT NULL, message_id TEXT,
    message_hash INTEGER, subject TEXT, state INTEGER NOT NULL, upstream INTEGER, delay INTEGER NOT NULL,
    code INTEGER, reply TEXT, tries INTEGER NOT NULL, was_deferred INTEGER, is_complaint INTEGER,
    is_report INTEGER);
CREATE INDEX by_recipient ON mail (domain, local);
CREATE INDEX by_sender ON mail (sender);
CREATE INDEX by_user ON mail (user) WHERE user IS NOT NULL;
CREATE INDEX by_message_id ON mail (message_hash) WHERE message_hash IS NOT NULL;
CREATE INDEX by_failure ON mail (state) WHERE state <> 1;
CREATE VIRTUAL TABLE subjects
    USING fts5 (subject, content = 'mail', content_rowid = 'key', detail = 'none');
