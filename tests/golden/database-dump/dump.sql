--
-- PostgreSQL database dump
--

\restrict PwUGdPtu8PUWuEsZef26BcDC1VlU4nFoMj05tKAbnpYr4ZLBvNq5BjBiSkiZUMF

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: catga; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA catga;


--
-- Name: catga_catga; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA catga_catga;


--
-- Name: current_sums; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA current_sums;


--
-- Name: sums_1_7ab4ac4cc5d93bb3; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA sums_1_7ab4ac4cc5d93bb3;


--
-- Name: sums_1_7ab4ac4cc5d93bb3_r1; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA sums_1_7ab4ac4cc5d93bb3_r1;


--
-- Name: claim(text, boolean, bigint, bigint[], bigint[]); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.claim(_inbox text, _is_default boolean, _journal bigint, _formers bigint[], _ends bigint[]) RETURNS void
    LANGUAGE plpgsql
    AS $$ declare other text; _origin bigint = coalesce(_formers[1], _journal); begin
    lock catga.inboxes in exclusive mode;
    select name into other from catga.inboxes where is_default and _is_default and name <> _inbox;
    if found then
        raise 'the inbox `%` takes the rows without an inbox', other using hint = 'call `addressed_only()` for one '
            'of the two or, if that inbox is renamed or removed, delete its row from catga.inboxes';
    end if;
    if exists (select from catga.inboxes where name = _inbox and origin <> _origin) then
        raise 'another journal takes the rows of this inbox, so both would run them' using hint = 'all replicas '
            'must share one durable journal; if the other is gone for good, delete its row from catga.inboxes';
    end if;
    if _formers <> '{}' and not exists (select from catga.inboxes where (name, journal) = (_inbox, _journal)) then
        with lost as (
            delete from catga.taken where taken_by = _inbox and origin = _origin and journal <> _journal
                and journal_offset > coalesce(_ends[array_position(_formers, journal)], -1)
            returning n, id, name, key, body, inbox, version, traceparent, principal
        ) insert into catga.commands select * from lost;
    end if;
    insert into catga.inboxes values (_inbox, _is_default, _origin, _journal)
    on conflict (name) do update set is_default = _is_default, journal = _journal, open_since = default;
end $$;


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: commands; Type: TABLE; Schema: catga; Owner: -
--

CREATE TABLE catga.commands (
    n bigint NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    name text NOT NULL,
    key text,
    body text NOT NULL,
    inbox text,
    version bigint,
    traceparent text,
    principal text,
    sent_in xid8 DEFAULT pg_current_xact_id() NOT NULL,
    CONSTRAINT body_has_at_most_4_mib CHECK ((octet_length(body) <= 4194304))
)
WITH (vacuum_truncate='false');


--
-- Name: next_rows(text, boolean, bigint, pg_snapshot, uuid[], bigint, bigint, boolean); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.next_rows(_inbox text, _is_default boolean, _from bigint, _seen pg_snapshot, _held uuid[], _rows bigint, _bytes bigint, _takes_options boolean) RETURNS SETOF catga.commands
    LANGUAGE plpgsql STABLE
    AS $$
declare
    visible pg_snapshot = pg_current_snapshot();
    ended xid8[] = array(select x from pg_snapshot_xip(_seen) x where pg_visible_in_snapshot(x, visible));
    command catga.commands;
begin
    -- For a plain `min(n)`, the planner would scan the primary key.
    _from = least(_from, (select min(n + 0) from catga.commands where sent_in = any (ended)), (
        select min(n + 0) from catga.commands
        where sent_in >= pg_snapshot_xmax(_seen) and sent_in < pg_snapshot_xmax(visible)
    ));
    for command in
        select * from catga.commands candidate
        where n >= _from and coalesce(nullif(split_part(inbox, E'\n', 1), '') = _inbox, _is_default)
            and id not in (select unnest(_held))
            and (_takes_options or (coalesce(strpos(inbox, E'\n'), 0) = 0 and not exists (
                select from catga.commands earlier
                where strpos(earlier.inbox, E'\n') > 0 and left(earlier.key, 200) = left(candidate.key, 200)
                    and earlier.key = candidate.key and earlier.n < candidate.n
                    and coalesce(nullif(split_part(earlier.inbox, E'\n', 1), '') = _inbox, _is_default)
            )))
        order by n limit _rows
    loop
        return next command;
        _bytes = _bytes - octet_length(command.body);
        exit when _bytes <= 0;
    end loop;
end $$;


--
-- Name: once(text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.once(key text) RETURNS boolean
    LANGUAGE plpgsql
    AS $_$ begin
    insert into catga.steps values ($1, 'done') on conflict do nothing;
    return found;
end $_$;


--
-- Name: once(uuid); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.once(key uuid) RETURNS boolean
    LANGUAGE sql
    AS $_$ select catga.once($1::text) $_$;


--
-- Name: send(text, text, anyelement, text, bigint, text, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name text, key text, body anyelement, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$ begin
    perform catga.send($1, $2, to_json($3)::text, $4, $5, $6, $7, after => null);
end $_$;


--
-- Name: send(text, text, bytea, text, bigint, text, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name text, key text, body bytea, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$ begin
    perform catga.send($1, $2, convert_from($3, 'UTF8'), $4, $5, $6, $7, after => null);
end $_$;


--
-- Name: send(text, text, text, text, bigint, text, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name text, key text, body text, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$ begin
    perform catga.send($1, $2, $3, $4, $5, $6, $7, after => null);
end $_$;


--
-- Name: send(character varying, text, anyelement, text, bigint, text, text, interval, text, bigint, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name character varying, key text, body anyelement, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text, after interval DEFAULT NULL::interval, named text DEFAULT NULL::text, concurrency bigint DEFAULT NULL::bigint, concurrency_key text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$ begin
    perform catga.send($1, $2, to_json($3)::text, $4, $5, $6, $7, $8, $9, $10, $11);
end $_$;


--
-- Name: send(character varying, text, bytea, text, bigint, text, text, interval, text, bigint, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name character varying, key text, body bytea, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text, after interval DEFAULT NULL::interval, named text DEFAULT NULL::text, concurrency bigint DEFAULT NULL::bigint, concurrency_key text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$ begin
    perform catga.send($1, $2, convert_from($3, 'UTF8'), $4, $5, $6, $7, $8, $9, $10, $11);
end $_$;


--
-- Name: send(character varying, text, text, text, bigint, text, text, interval, text, bigint, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name character varying, key text, body text, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text, after interval DEFAULT NULL::interval, named text DEFAULT NULL::text, concurrency bigint DEFAULT NULL::bigint, concurrency_key text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$ begin
    perform catga.send($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, tenant => null);
end $_$;


--
-- Name: send(character varying, character varying, anyelement, text, bigint, text, text, interval, text, bigint, text, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name character varying, key character varying, body anyelement, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text, after interval DEFAULT NULL::interval, named text DEFAULT NULL::text, concurrency bigint DEFAULT NULL::bigint, concurrency_key text DEFAULT NULL::text, tenant text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$ begin
    perform catga.send($1, $2, to_json($3)::text, $4, $5, $6, $7, $8, $9, $10, $11, $12);
end $_$;


--
-- Name: send(character varying, character varying, bytea, text, bigint, text, text, interval, text, bigint, text, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name character varying, key character varying, body bytea, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text, after interval DEFAULT NULL::interval, named text DEFAULT NULL::text, concurrency bigint DEFAULT NULL::bigint, concurrency_key text DEFAULT NULL::text, tenant text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$ begin
    perform catga.send($1, $2, convert_from($3, 'UTF8'), $4, $5, $6, $7, $8, $9, $10, $11, $12);
end $_$;


--
-- Name: send(character varying, character varying, text, text, bigint, text, text, interval, text, bigint, text, text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.send(name character varying, key character varying, body text, inbox text DEFAULT NULL::text, version bigint DEFAULT NULL::bigint, traceparent text DEFAULT NULL::text, principal text DEFAULT NULL::text, after interval DEFAULT NULL::interval, named text DEFAULT NULL::text, concurrency bigint DEFAULT NULL::bigint, concurrency_key text DEFAULT NULL::text, tenant text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
declare
    sent_at timestamptz = clock_timestamp();
    sent_ms bigint = floor(extract(epoch from sent_at) * 1000);
    -- A UUID of version 7, which begins with its time.
    row_id uuid = lpad(to_hex(sent_ms), 12, '0') || '7' || right(replace(gen_random_uuid()::text, '-', ''), 19);
    address text = $4;
    after_ms bigint;
    problem text;
begin
    if $4 is not null then
        perform from catga.inboxes where inboxes.name = $4;
        if not found then
            raise 'there is no inbox `%`', $4 using hint = 'catga.inboxes lists those that a node has started';
        end if;
    end if;
    if num_nonnulls(after, named, concurrency, concurrency_key, tenant) > 0 then
        -- The journal stores each `%` of a name as `%25`.
        problem = case
            when after < interval '0' then '`after` is negative'
            when after > interval '100 years' then '`after` is more than 100 years'
            when octet_length(convert_to(replace(named, '%', '%25'), 'UTF8')) not between 1 and 512
                then '`named` must have 1 to 512 bytes'
            when octet_length(convert_to(replace(concurrency_key, '%', '%25'), 'UTF8')) not between 1 and 512
                then '`concurrency_key` must have 1 to 512 bytes'
            when concurrency < 1 then '`concurrency` is below 1, so it would never run'
            when num_nonnulls(concurrency, concurrency_key) = 1
                then '`concurrency` and `concurrency_key` need each other'
            when tenant !~ '[^[:space:]]' or tenant ~ '[[:cntrl:]]' or octet_length(convert_to(tenant, 'UTF8')) > 255
                then '`tenant` must be 1 to 255 bytes, not blank, without control characters'
        end;
        if problem is not null then
            raise invalid_parameter_value using message = format('cannot send `%s`: %s', $1, problem);
        end if;
        after_ms = ceil(extract(epoch from (sent_at + after) - sent_at) * 1000);
        address = concat($4, E'\n', json_strip_nulls(json_build_object(
            'sentMs', sent_ms,
            'afterMs', case when after is not null then greatest(after_ms, 0) end,
            'named', named,
            'tenant', tenant,
            'concurrency', case when concurrency is not null
                then json_build_array(concurrency_key, least(concurrency, 4294967295)) end
        )));
    end if;
    insert into catga.commands (id, name, key, body, inbox, version, traceparent, principal)
    values (row_id, $1, $2, $3, address, $5, $6, $7);
end $_$;


--
-- Name: undo(text); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.undo(key text) RETURNS boolean
    LANGUAGE sql
    AS $_$
    with changed as (
        insert into catga.steps values ($1, 'withdrawn')
        on conflict (key) do update set state = 'undone', at = now() where steps.state = 'done'
        returning state
    ) select exists (select from changed where state = 'undone')
$_$;


--
-- Name: undo(uuid); Type: FUNCTION; Schema: catga; Owner: -
--

CREATE FUNCTION catga.undo(key uuid) RETURNS boolean
    LANGUAGE sql
    AS $_$ select catga.undo($1::text) $_$;


--
-- Name: sums(); Type: FUNCTION; Schema: current_sums; Owner: -
--

CREATE FUNCTION current_sums.sums() RETURNS SETOF record
    LANGUAGE sql STABLE
    AS $$select number from sums_1_7ab4ac4cc5d93bb3.sums$$;


--
-- Name: FUNCTION sums(); Type: COMMENT; Schema: current_sums; Owner: -
--

COMMENT ON FUNCTION current_sums.sums() IS 'Catga';


--
-- Name: catga_accept(); Type: FUNCTION; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE FUNCTION sums_1_7ab4ac4cc5d93bb3.catga_accept() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'sums_1_7ab4ac4cc5d93bb3', 'pg_temp'
    AS $$
        begin
            if tg_table_schema = current_schema() then
                insert into catga_watched
                select old.name, id from coalesce(to_regclass(quote_ident(old.name))::oid, old.id) id
                where id is not null
                on conflict do nothing;
            end if;
            return null;
        end $$;


--
-- Name: catga_is_foreign(); Type: FUNCTION; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE FUNCTION sums_1_7ab4ac4cc5d93bb3.catga_is_foreign() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
        begin
            return coalesce(pg_catalog.current_setting('catga.folds', true), '') operator(pg_catalog.<>) 'on';
        end $$;


--
-- Name: catga_note_change(); Type: FUNCTION; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE FUNCTION sums_1_7ab4ac4cc5d93bb3.catga_note_change() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'sums_1_7ab4ac4cc5d93bb3', 'pg_temp'
    AS $$
        begin
            -- The schema may have been renamed.
            if tg_table_schema = current_schema() then
                if exists (select from catga_watched where name = tg_table_name and change is not null) then
                    return null;
                end if;
                -- A transaction that has moved the position is that of a fold.
                insert into catga_watched (name, change)
                select tg_table_name, format('`%s` has run `%s` on', session_user, lower(tg_op))
                from catga_progress where xmin::text::bigint <> txid_current() % 4294967296
                on conflict (name) do update set change = excluded.change;
            end if;
            return null;
        end $$;


--
-- Name: catga_accept(); Type: FUNCTION; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE FUNCTION sums_1_7ab4ac4cc5d93bb3_r1.catga_accept() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'sums_1_7ab4ac4cc5d93bb3_r1', 'pg_temp'
    AS $$
        begin
            if tg_table_schema = current_schema() then
                insert into catga_watched
                select old.name, id from coalesce(to_regclass(quote_ident(old.name))::oid, old.id) id
                where id is not null
                on conflict do nothing;
            end if;
            return null;
        end $$;


--
-- Name: catga_is_foreign(); Type: FUNCTION; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE FUNCTION sums_1_7ab4ac4cc5d93bb3_r1.catga_is_foreign() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
        begin
            return coalesce(pg_catalog.current_setting('catga.folds', true), '') operator(pg_catalog.<>) 'on';
        end $$;


--
-- Name: catga_note_change(); Type: FUNCTION; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE FUNCTION sums_1_7ab4ac4cc5d93bb3_r1.catga_note_change() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'sums_1_7ab4ac4cc5d93bb3_r1', 'pg_temp'
    AS $$
        begin
            -- The schema may have been renamed.
            if tg_table_schema = current_schema() then
                if exists (select from catga_watched where name = tg_table_name and change is not null) then
                    return null;
                end if;
                -- A transaction that has moved the position is that of a fold.
                insert into catga_watched (name, change)
                select tg_table_name, format('`%s` has run `%s` on', session_user, lower(tg_op))
                from catga_progress where xmin::text::bigint <> txid_current() % 4294967296
                on conflict (name) do update set change = excluded.change;
            end if;
            return null;
        end $$;


--
-- Name: commands_n_seq; Type: SEQUENCE; Schema: catga; Owner: -
--

ALTER TABLE catga.commands ALTER COLUMN n ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME catga.commands_n_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: inboxes; Type: TABLE; Schema: catga; Owner: -
--

CREATE TABLE catga.inboxes (
    name text NOT NULL,
    is_default boolean NOT NULL,
    origin bigint NOT NULL,
    journal bigint NOT NULL,
    open_since timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL
);


--
-- Name: steps; Type: TABLE; Schema: catga; Owner: -
--

CREATE TABLE catga.steps (
    key text NOT NULL,
    state text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: taken; Type: TABLE; Schema: catga; Owner: -
--

CREATE TABLE catga.taken (
    n bigint NOT NULL,
    id uuid NOT NULL,
    name text NOT NULL,
    key text,
    body text NOT NULL,
    inbox text,
    version bigint,
    traceparent text,
    principal text,
    sent_in xid8 NOT NULL,
    taken_by text NOT NULL,
    origin bigint NOT NULL,
    journal bigint NOT NULL,
    journal_offset bigint NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: link_secret; Type: TABLE; Schema: catga_catga; Owner: -
--

CREATE TABLE catga_catga.link_secret (
    id integer NOT NULL,
    secret text NOT NULL
);


--
-- Name: pointer; Type: TABLE; Schema: catga_catga; Owner: -
--

CREATE TABLE catga_catga.pointer (
    format integer NOT NULL,
    revision bigint NOT NULL,
    value bytea NOT NULL
);


--
-- Name: processes; Type: TABLE; Schema: catga_catga; Owner: -
--

CREATE TABLE catga_catga.processes (
    name text NOT NULL,
    life bigint NOT NULL,
    endpoint text NOT NULL,
    renewals bigint NOT NULL,
    expires_at timestamp with time zone NOT NULL
);


--
-- Name: tape_7ab4ac4cc5d93bb3; Type: TABLE; Schema: catga_catga; Owner: -
--

CREATE TABLE catga_catga.tape_7ab4ac4cc5d93bb3 (
    place bigint NOT NULL,
    bytes bytea NOT NULL
);
ALTER TABLE ONLY catga_catga.tape_7ab4ac4cc5d93bb3 ALTER COLUMN bytes SET STORAGE EXTERNAL;


--
-- Name: catga_current; Type: TABLE; Schema: current_sums; Owner: -
--

CREATE TABLE current_sums.catga_current (
    id integer NOT NULL,
    schema_name text NOT NULL,
    version bigint NOT NULL,
    incarnation text NOT NULL,
    seen_at timestamp with time zone NOT NULL,
    problem text
);


--
-- Name: sums; Type: VIEW; Schema: current_sums; Owner: -
--

CREATE VIEW current_sums.sums AS
 SELECT shown.number
   FROM current_sums.sums() shown(number bigint);


--
-- Name: catga_notes; Type: TABLE; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE TABLE sums_1_7ab4ac4cc5d93bb3.catga_notes (
    name text NOT NULL,
    value bytea NOT NULL
)
WITH (fillfactor='10');


--
-- Name: catga_progress; Type: TABLE; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE TABLE sums_1_7ab4ac4cc5d93bb3.catga_progress (
    "position" bigint NOT NULL,
    schema_hash text NOT NULL,
    is_in_memory boolean NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    used_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (fillfactor='10');

ALTER TABLE ONLY sums_1_7ab4ac4cc5d93bb3.catga_progress REPLICA IDENTITY FULL;


--
-- Name: catga_watched; Type: TABLE; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE TABLE sums_1_7ab4ac4cc5d93bb3.catga_watched (
    name text NOT NULL,
    id oid,
    change text
);


--
-- Name: sums; Type: TABLE; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE TABLE sums_1_7ab4ac4cc5d93bb3.sums (
    number bigint
);

ALTER TABLE ONLY sums_1_7ab4ac4cc5d93bb3.sums REPLICA IDENTITY FULL;


--
-- Name: catga_notes; Type: TABLE; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE TABLE sums_1_7ab4ac4cc5d93bb3_r1.catga_notes (
    name text NOT NULL,
    value bytea NOT NULL
)
WITH (fillfactor='10');


--
-- Name: catga_progress; Type: TABLE; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE TABLE sums_1_7ab4ac4cc5d93bb3_r1.catga_progress (
    "position" bigint NOT NULL,
    schema_hash text NOT NULL,
    is_in_memory boolean NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    used_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (fillfactor='10');

ALTER TABLE ONLY sums_1_7ab4ac4cc5d93bb3_r1.catga_progress REPLICA IDENTITY FULL;


--
-- Name: catga_watched; Type: TABLE; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE TABLE sums_1_7ab4ac4cc5d93bb3_r1.catga_watched (
    name text NOT NULL,
    id oid,
    change text
);


--
-- Name: sums; Type: TABLE; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE TABLE sums_1_7ab4ac4cc5d93bb3_r1.sums (
    number bigint
);

ALTER TABLE ONLY sums_1_7ab4ac4cc5d93bb3_r1.sums REPLICA IDENTITY FULL;


--
-- Data for Name: commands; Type: TABLE DATA; Schema: catga; Owner: -
--

COPY catga.commands (n, id, name, key, body, inbox, version, traceparent, principal, sent_in) FROM stdin;
\.


--
-- Data for Name: inboxes; Type: TABLE DATA; Schema: catga; Owner: -
--

COPY catga.inboxes (name, is_default, origin, journal, open_since) FROM stdin;
in	t	8841881414171966387	8841881414171966387	-infinity
\.


--
-- Data for Name: steps; Type: TABLE DATA; Schema: catga; Owner: -
--

COPY catga.steps (key, state, at) FROM stdin;
step	done	2027-01-08 17:32:53.233554+00
\.


--
-- Data for Name: taken; Type: TABLE DATA; Schema: catga; Owner: -
--

COPY catga.taken (n, id, name, key, body, inbox, version, traceparent, principal, sent_in, taken_by, origin, journal, journal_offset, at) FROM stdin;
1	01a2f65c-49da-7f98-a517-4b9a751fb564	ledger.book	1	encrypted ASurUO7ijAkMiU3SY0Bz2BZ9mo5K9SFSYXmd06ENNVOuE5LZv1+eEmSRGfMW8woDZUgR/IsIEA1+hXpIAZ4B5XhwLNo8.0OydvN45iaECqJm7h3h/vsYCy5yLOTuwhsFIlfrn7LLIHfc1l1nkT4mojJ1p8GVuqmHMSHwaoRATN0Cr	\N	\N	\N	\N	751	in	8841881414171966387	8841881414171966387	8	2027-01-08 17:32:53.565384+00
2	01a2f65c-4a30-74eb-9afd-72866f39852d	ledger.book	e	encrypted ASurUO7ijAkMiU3SY0Bz2BZ9mo5K9SFSYXmd06ENNVOuE5LZv1+eEmSRGfMW8woDZUgR/IsIEA1+hXpIAZ4B5XhwLNo8.d8Cy2tPZtN4kVZnRNcSdon01Xd1eLs2lky4FP56ooWoFd7/SAn9YwfpYJmq+OSbXcnWOw4I8dy8ClAcchQPIxIDt7xwhmUYqPGCJ	\N	\N	\N	\N	752	in	8841881414171966387	8841881414171966387	9	2027-01-08 17:32:53.565384+00
\.


--
-- Data for Name: link_secret; Type: TABLE DATA; Schema: catga_catga; Owner: -
--

COPY catga_catga.link_secret (id, secret) FROM stdin;
1	a964a55d29eda2c57e015a6b3ac76fa649664083790deb2b4a40b5fdb02eba4f
\.


--
-- Data for Name: pointer; Type: TABLE DATA; Schema: catga_catga; Owner: -
--

COPY catga_catga.pointer (format, revision, value) FROM stdin;
1	2	\\x016374677415857a760ec0f3c501010000000000000000000000000100000000000000000000000000000000000000000000000000000000000000000000000000000001000000010000000a05636174676111b33bd9c54cacb47a1880b899292080b899292880083080808020
\.


--
-- Data for Name: processes; Type: TABLE DATA; Schema: catga_catga; Owner: -
--

COPY catga_catga.processes (name, life, endpoint, renewals, expires_at) FROM stdin;
\.


--
-- Data for Name: tape_7ab4ac4cc5d93bb3; Type: TABLE DATA; Schema: catga_catga; Owner: -
--

COPY catga_catga.tape_7ab4ac4cc5d93bb3 (place, bytes) FROM stdin;
1	\\x6374677415857a760ec0f3c501010000000000000000000000000100000000000000000000000000000000000000000000000000000000000000000000000000000001000000010000000a05636174676111b33bd9c54cacb47a1880b899292080b899292880083080808020
2	\\x63746774b384204734cb6b3b0102010000000100000000000000020000000000000015857a760ec0f3c50100000000000000e6d29132c8b9efd4b301e970512aa8de010000000100000001676f6c64656e
3	\\x63746774a9486f8a2cdda77001040200000001000000000000000300000000000000b384204734cb6b3b02000000000000009bdc6886d9dacfd4b301e970512aa8de0100000001000000080810cf06188790f1b2af34222910d8fdfeb791b8ae8b9101408790f1b2af347a150a130a06676f6c64656e10d8fdfeb791b8ae8b9101
4	\\x63746774da41e1f454353b8b01040200000001000000000000000400000000000000a9486f8a2cdda7700300000000000000c22bf31478c72735b301e970512aa8de01000000010000000808100c189390f1b2af3422d0010801409390f1b2af346a2b0a1463617467612e6a6f75726e616c2f7365637265741213010969f9ce94fec032bc117aec32258351f4b36a1c0a1863617467612e6a6f75726e616c2f6b65792d6f776e65727312006a1e0a1a63617467612e6a6f75726e616c2f7374616d7065642d6b657973120072181a160a1463617467612e6a6f75726e616c2f736563726574721c1a1a0a1863617467612e6a6f75726e616c2f6b65792d6f776e657273721e1a1c0a1a63617467612e6a6f75726e616c2f7374616d7065642d6b6579737a021008
5	\\x63746774194ce79a0d1420bf01040200000001000000000000000500000000000000da41e1f454353b8b040000000000000007568f3901ba144ab301e970512aa8de01000000010000000808108101189491f1b2af34229f01080110011801200139165c7027e1cd4913409491f1b2af34480162290a0d63617467612e706572736f6e2f121263617467612e706572736f6e2e616464656418012a027b7d6a580a0d63617467612e706572736f6e2f12470a45012bab50eee28c090cc74798ad4aa92ed6af386a0b04e5982687eadfe29bd65abe1cbda6587c9b51a169f811811385adfc9995f3bb9378d3a13f84a97f8b060cd677589c10
6	\\x637467747ef62c4333973e5c01040200000001000000000000000600000000000000194ce79a0d1420bf0500000000000000f8032b3ad587d741b301e970512aa8de01000000010000000808101b18b091f1b2af34228b01080110021801200340af91f1b2af3448016a4e0a2463617467612e6167656e64612f7365727665722f376162346163346363356439336262331226010a23313634363020706f73746772657320373732383435303034303535393637383337312072281a260a2463617467612e6167656e64612f7365727665722f37616234616334636335643933626233
7	\\x637467743959a8fc1e8215e2010402000000010000000000000007000000000000007ef62c4333973e5c0600000000000000e37e4f5de7f3fd2cb301e970512aa8de01000000010000000808102118d091f1b2af342273080110031801200540d091f1b2af3448016a600a2b63617467612e6167656e64612f737562736372697074696f6e732f663364333839656331356164393137331231010a1a0a02696e10011a1263617467612e696e626f782e6661696c6564280132101daf1d50cd063089eefd632fee970293
8	\\x63746774493c4c105c319b8e010402000000010000000000000008000000000000003959a8fc1e8215e2070000000000000034faadea6886f3e8b301e970512aa8de0100000001000000080810d40118a493f1b2af34228d01080110041801200640a493f1b2af3448016a260a1a63617467612e737562736372696265722f696e2f637572736f72120808011004200428046a320a1a63617467612e737562736372696265722f696e2f6576656e747312140a1263617467612e696e626f782e6661696c6564721e1a1c0a1a63617467612e737562736372696265722f696e2f637572736f72
9	\\x63746774514abc3c98f76a7b01040200000001000000000000000900000000000000493c4c105c319b8e0800000000000000d7fca783a335bcefb301e970512aa8de0100000001000000080810e002188496f1b2af3422560801100518012008408496f1b2af3448016a430a1a63617467612e6167656e64612f696e626f782d686f6c642f696e1225011a22313633383620706f7374677265732037373238343530303430353539363738333731
10	\\x63746774318e8128d5793a3101040200000001000000000000000a00000000000000514abc3c98f76a7b0900000000000000f9fc55f2eccda60bb301e970512aa8de01000000010000000808105018d496f1b2af3422fc0a080110061801200932360a0e63617467612e696e626f782f696e122432323466656665612d303738642d386237312d393963352d3161316264326531363065383977266a2b015e1c5a40b896f1b2af34480162390a0a6163636f756e742f6131120d6c65646765722e626f6f6b656418012a1a83a76163636f756e74a26131a66e756d62657201a46e6f7465a06a240a2063617467612e6167656e64612f68616e646c65642f6c65646765722e626f6f6b12006aad030a3963617467612e6167656e64612f636174616c6f672f656e7472792f6c65646765722e626f6f6b65642f3037316266356466653331303232386312ef027b226b696e64223a226576656e74222c226e616d65223a226c65646765722e626f6f6b6564222c2276657273696f6e223a312c2263617465676f7279223a226163636f756e74222c226b6579223a5b226163636f756e74225d2c226b65794b696e6473223a5b2274657874225d2c2274616773223a5b5d2c226973466f6c646564223a747275652c22636f6465223a6e756c6c2c2276617269616e74223a6e756c6c2c227368617065223a7b22726f6f74223a322c226e6f646573223a5b2274657874222c7b22756e7369676e6564223a36347d2c7b22737472756374223a7b226669656c6473223a5b7b226e616d65223a226163636f756e74222c226e6f6465223a302c227265717569726564223a747275657d2c7b226e616d65223a226e6f7465222c226e6f6465223a302c227265717569726564223a747275657d2c7b226e616d65223a226e756d626572222c226e6f6465223a312c227265717569726564223a747275657d5d7d7d5d7d7d6aec010a3763617467612e6167656e64612f636174616c6f672f656e7472792f6c65646765722e626f6f6b2f3332323432393436313531376139323412b0017b226b696e64223a227265706c79222c226e616d65223a226c65646765722e626f6f6b222c2276657273696f6e223a312c2263617465676f7279223a22222c226b6579223a5b5d2c226b65794b696e6473223a5b5d2c2274616773223a5b5d2c226973466f6c646564223a66616c73652c22636f6465223a6e756c6c2c2276617269616e74223a6e756c6c2c227368617065223a7b22726f6f74223a302c226e6f646573223a5b22756e6974225d7d7d6adb030a2d63617467612e6167656e64612f636174616c6f672f72656c656173652f3638333461646337616534323732343712a9037b226964223a2236383334616463376165343237323437222c227061727473223a5b2268616e646c65722f6c65646765722e626f6f6b222c2268616e646c65722f6c65646765722e6e756d62657273222c2268616e646c65722f6c65646765722e7472616e73666572222c2268616e646c65722f7265706f72742e70696e67222c2270726f6a656374696f6e2f6e756d62657273222c227461626c652f73756d73225d2c226576656e7473223a5b32303631313935302c37373531343337392c3238333231383033372c3336353237373936312c3438393337373937342c3736333038323635342c313337393736393334372c313834393834333732352c323030323830363630342c323034303435383432302c323330313234353437342c323838383536363135332c333134393531313638372c333336343635393639332c333633313832353834312c333634333931383634362c333830303232373634382c333834353431333934362c343030393936383938372c343032353138323437322c343130393039333735315d2c226e616d65644576656e7473223a5b333830303232373634385d7d6a1d0a1963617467612e6167656e64612f636174616c6f672f68656164120072211a1f0a1d63617467612e6167656e64612f656e6465642f6163636f756e742f61318901b6dac0913cea4fee22ee0d080110081801200a32360a0e63617467612e696e626f782f696e122437353964373863352d613831342d383462322d626432322d633330633333373332303466395f5e7e13d36734c640cb96f1b2af34480162b7050a0e63617467612e696e626f782f696e121263617467612e696e626f782e6661696c656418022a8e057b226d657373616765223a7b226964223a2230316132663635632d346133302d373465622d396166642d373238363666333938353264222c226b6579223a2265222c22726f757465223a6e756c6c2c22636f6e74656e7454797065223a6e756c6c2c2261747472696275746573223a7b2274797065223a226c65646765722e626f6f6b227d2c2268656164657273223a7b7d2c22626f6479223a7b22656e63727970746564223a7b22706572736f6e223a2263617467612e696e626f782e37333965633039343462333632386562343532393832653330323633626264312e657261736564222c22626173653634223a224f31763959324737784a487364546d4471546c2b6e396b54775a76346578476668304832476f706f764a39736439337863596251753578576a384a7a6c6e2b387a7069474c376e4f734d4651424d6c4b5347454349443159394f666143686556686d7358227d7d7d2c22617474656d707473223a312c226572726f72223a226d657373616765206030316132663635632d346133302d373465622d396166642d373238363666333938353264603a20706572736f6e2d6572617365643a205b656e637279707465642041537572554f37696a416b4d3233424b6866797439635453474846636f4c734e64506b352f536b654c4e4932394243434370517a5554714167676931612f6657796f31645a545351374d695375476a6e6136666364304a6e414b446b2e6355656974386f57614a3965597535794d6c33667361425645554b4a4532364b386d38652b6d6641304e56583072437532445a41526750766963305d222c226f726967696e223a22696e626f782f696e2f37353964373863352d613831342d383462322d626432322d633330633333373332303466227d625c0a4063617467612e706572736f6e2f63617467612e696e626f782e37333965633039343462333632386562343532393832653330323633626264312e657261736564121263617467612e706572736f6e2e616464656418012a027b7d6a8b010a4063617467612e706572736f6e2f63617467612e696e626f782e37333965633039343462333632386562343532393832653330323633626264312e65726173656412470a45012bab50eee28c090c3464096f01413891c6156050934e85ef74bab9c23a3de8e9db5bd876e831677067a4ff0028e6079c561299c26e9cc42149f17432aa0cfc6f8ae9c86f6aec010a3763617467612e6167656e64612f636174616c6f672f656e7472792f6c65646765722e626f6f6b2f3332323432393436313531376139323412b0017b226b696e64223a227265706c79222c226e616d65223a226c65646765722e626f6f6b222c2276657273696f6e223a312c2263617465676f7279223a22222c226b6579223a5b5d2c226b65794b696e6473223a5b5d2c2274616773223a5b5d2c226973466f6c646564223a66616c73652c22636f6465223a6e756c6c2c2276617269616e74223a6e756c6c2c227368617065223a7b22726f6f74223a302c226e6f646573223a5b22756e6974225d7d7d6adb030a2d63617467612e6167656e64612f636174616c6f672f72656c656173652f3638333461646337616534323732343712a9037b226964223a2236383334616463376165343237323437222c227061727473223a5b2268616e646c65722f6c65646765722e626f6f6b222c2268616e646c65722f6c65646765722e6e756d62657273222c2268616e646c65722f6c65646765722e7472616e73666572222c2268616e646c65722f7265706f72742e70696e67222c2270726f6a656374696f6e2f6e756d62657273222c227461626c652f73756d73225d2c226576656e7473223a5b32303631313935302c37373531343337392c3238333231383033372c3336353237373936312c3438393337373937342c3736333038323635342c313337393736393334372c313834393834333732352c323030323830363630342c323034303435383432302c323330313234353437342c323838383536363135332c333134393531313638372c333336343635393639332c333633313832353834312c333634333931383634362c333830303232373634382c333834353431333934362c343030393936383938372c343032353138323437322c343130393039333735315d2c226e616d65644576656e7473223a5b333830303232373634385d7d6a1d0a1963617467612e6167656e64612f636174616c6f672f6865616412008901de0e0094b2fd9453
11	\\x6374677447eb8c3c6bf1fd6501040200000001000000000000000b00000000000000318e8128d5793a310a0000000000000081e791c7b0e8f9eeb301e970512aa8de01000000010000000808102518fa96f1b2af3422a603080110091801200b40f996f1b2af3448016ac6020a2063617467612e737562736372696265722f696e2f646561642d6c65747465727312a1020801129c020a0e63617467612e696e626f782f696e1a89020a020809121263617467612e696e626f782e6661696c6564180122e3016d657373616765206030316132663635632d346133302d373465622d396166642d373238363666333938353264603a20706572736f6e2d6572617365643a205b656e637279707465642041537572554f37696a416b4d3233424b6866797439635453474846636f4c734e64506b352f536b654c4e4932394243434370517a5554714167676931612f6657796f31645a545351374d695375476a6e6136666364304a6e414b446b2e6355656974386f57614a3965597535794d6c33667361425645554b4a4532364b386d38652b6d6641304e56583072437532445a41526750766963305d28f996f1b2af3462006a280a1a63617467612e737562736372696265722f696e2f637572736f72120a0801100818012009280472201a1e0a1a63617467612e737562736372696265722f696e2f637572736f721006
12	\\x637467740448eb3facafc49a01040200000001000000000000000c0000000000000047eb8c3c6bf1fd650b00000000000000e869d1e499d0c15eb301e970512aa8de01000000010000000808108b01188598f1b2af342290020801100a1801200d408498f1b2af3448016ada010a1a63617467612e6167656e64612f696e626f782d686f6c642f696e12bb01011a22313633383620706f737467726573203737323834353030343035353936373833373120c8b79fc4a5929903328a01313739393432393537333233333535342037333734363537300a312030316132663635632d343964612d376639382d613531372d34623961373531666235363420313739393432393537333536353338343b322030316132663635632d346133302d373465622d396166642d37323836366633393835326420313739393432393537333536353338343b72201a1e0a1a63617467612e6167656e64612f696e626f782d686f6c642f696e1007
13	\\x637467745c3471439f7cf76d01020100000002000000000000000d000000000000000448eb3facafc49a0c000000000000004d527e6880fcc96cf49b8e328c45dfda010000000100000001676f6c64656e
14	\\x637467740eb234a06e30f37301040200000002000000000000000e000000000000005c3471439f7cf76d0d00000000000000082b103b1f1b9929f49b8e328c45dfda0100000001000000080810e70218f2a0f1b2af342229108082c2cfd08ca7a7f30140f2a0f1b2af347a150a130a06676f6c64656e108082c2cfd08ca7a7f301
15	\\x63746774a0539694ae2af79401040200000002000000000000000f000000000000000eb234a06e30f3730e00000000000000cdd2e4b0027c94c0f49b8e328c45dfda0100000001000000080810870718f9a7f1b2af34229002080c10011802200140f9a7f1b2af3448016ada010a1a63617467612e6167656e64612f696e626f782d686f6c642f696e12bb01011a22313633383620706f737467726573203737323834353030343035353936373833373120c8b79fc4a5929903328a01313739393432393537333233333535342037333734363537300a312030316132663635632d343964612d376639382d613531372d34623961373531666235363420313739393432393537333536353338343b322030316132663635632d346133302d373465622d396166642d37323836366633393835326420313739393432393537333536353338343b72201a1e0a1a63617467612e6167656e64612f696e626f782d686f6c642f696e100b
16	\\x637467740c8c79fba0f5e1a301040200000002000000000000001000000000000000a0539694ae2af7940f000000000000003daec4f975cade08f49b8e328c45dfda01000000010000000808108e021887aaf1b2af34229d01080c1002180220034087aaf1b2af3448016a680a1a63617467612e6167656e64612f696e626f782d686f6c642f696e124a011a22313633383620706f737467726573203737323834353030343035353936373833373120c8b79fc4a5929903321a313739393432393537333233333535342037333734363537300a72201a1e0a1a63617467612e6167656e64612f696e626f782d686f6c642f696e100d
\.


--
-- Data for Name: catga_current; Type: TABLE DATA; Schema: current_sums; Owner: -
--

COPY current_sums.catga_current (id, schema_name, version, incarnation, seen_at, problem) FROM stdin;
1	sums_1_7ab4ac4cc5d93bb3	1	7ab4ac4cc5d93bb3	2027-01-08 17:32:52.528516+00	\N
\.


--
-- Data for Name: catga_notes; Type: TABLE DATA; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

COPY sums_1_7ab4ac4cc5d93bb3.catga_notes (name, value) FROM stdin;
shape sums	\\x7b22636f6c756d6e206e756d62657220696e7438227d
proof	\\x09b33bd9c54cacb47a100919989e59bdbe16cd8920012a0d6c65646765722e626f6f6b6564315fde41773cfacea752085fde41773cfacea7680879a5ad16646b18df8282011211ea224e89078ff3e719fedc7606153dfba18a011211ea224e89078ff3e719fedc7606153dfba1
\.


--
-- Data for Name: catga_progress; Type: TABLE DATA; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

COPY sums_1_7ab4ac4cc5d93bb3.catga_progress ("position", schema_hash, is_in_memory, created_at, used_at) FROM stdin;
9	1bf3c6ede4e96678	f	2027-01-08 17:32:52.383738+00	2027-01-08 17:32:54.631376+00
\.


--
-- Data for Name: catga_watched; Type: TABLE DATA; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

COPY sums_1_7ab4ac4cc5d93bb3.catga_watched (name, id, change) FROM stdin;
sums	16468	\N
catga_progress	16471	\N
catga_notes	16478	\N
catga_watched	16485	\N
\.


--
-- Data for Name: sums; Type: TABLE DATA; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

COPY sums_1_7ab4ac4cc5d93bb3.sums (number) FROM stdin;
1
\.


--
-- Data for Name: catga_notes; Type: TABLE DATA; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

COPY sums_1_7ab4ac4cc5d93bb3_r1.catga_notes (name, value) FROM stdin;
shape sums	\\x7b22636f6c756d6e206e756d62657220696e7438227d
proof	\\x09b33bd9c54cacb47a100c19367cfcf9e4af145520012a0d6c65646765722e626f6f6b656431546449490356990d5208546449490356990d680879a5ad16646b18df8282011211c4b4be7baa8445ff19fedc7606153dfba18a011211c4b4be7baa8445ff19fedc7606153dfba1
\.


--
-- Data for Name: catga_progress; Type: TABLE DATA; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

COPY sums_1_7ab4ac4cc5d93bb3_r1.catga_progress ("position", schema_hash, is_in_memory, created_at, used_at) FROM stdin;
12	1bf3c6ede4e96678	f	2027-01-08 17:32:55.206221+00	2027-01-08 17:32:55.580449+00
\.


--
-- Data for Name: catga_watched; Type: TABLE DATA; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

COPY sums_1_7ab4ac4cc5d93bb3_r1.catga_watched (name, id, change) FROM stdin;
sums	16513	\N
catga_progress	16516	\N
catga_notes	16523	\N
catga_watched	16530	\N
\.


--
-- Data for Name: sums; Type: TABLE DATA; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

COPY sums_1_7ab4ac4cc5d93bb3_r1.sums (number) FROM stdin;
10
\.


--
-- Name: commands_n_seq; Type: SEQUENCE SET; Schema: catga; Owner: -
--

SELECT pg_catalog.setval('catga.commands_n_seq', 2, true);


--
-- Name: commands commands_pkey; Type: CONSTRAINT; Schema: catga; Owner: -
--

ALTER TABLE ONLY catga.commands
    ADD CONSTRAINT commands_pkey PRIMARY KEY (n);


--
-- Name: inboxes inboxes_pkey; Type: CONSTRAINT; Schema: catga; Owner: -
--

ALTER TABLE ONLY catga.inboxes
    ADD CONSTRAINT inboxes_pkey PRIMARY KEY (name);


--
-- Name: steps steps_pkey; Type: CONSTRAINT; Schema: catga; Owner: -
--

ALTER TABLE ONLY catga.steps
    ADD CONSTRAINT steps_pkey PRIMARY KEY (key);


--
-- Name: taken taken_pkey; Type: CONSTRAINT; Schema: catga; Owner: -
--

ALTER TABLE ONLY catga.taken
    ADD CONSTRAINT taken_pkey PRIMARY KEY (at, id);


--
-- Name: link_secret link_secret_pkey; Type: CONSTRAINT; Schema: catga_catga; Owner: -
--

ALTER TABLE ONLY catga_catga.link_secret
    ADD CONSTRAINT link_secret_pkey PRIMARY KEY (id);


--
-- Name: pointer pointer_pkey; Type: CONSTRAINT; Schema: catga_catga; Owner: -
--

ALTER TABLE ONLY catga_catga.pointer
    ADD CONSTRAINT pointer_pkey PRIMARY KEY (format);


--
-- Name: processes processes_pkey; Type: CONSTRAINT; Schema: catga_catga; Owner: -
--

ALTER TABLE ONLY catga_catga.processes
    ADD CONSTRAINT processes_pkey PRIMARY KEY (name, life);


--
-- Name: tape_7ab4ac4cc5d93bb3 tape_7ab4ac4cc5d93bb3_pkey; Type: CONSTRAINT; Schema: catga_catga; Owner: -
--

ALTER TABLE ONLY catga_catga.tape_7ab4ac4cc5d93bb3
    ADD CONSTRAINT tape_7ab4ac4cc5d93bb3_pkey PRIMARY KEY (place);


--
-- Name: catga_current catga_current_pkey; Type: CONSTRAINT; Schema: current_sums; Owner: -
--

ALTER TABLE ONLY current_sums.catga_current
    ADD CONSTRAINT catga_current_pkey PRIMARY KEY (id);


--
-- Name: catga_notes catga_notes_pkey; Type: CONSTRAINT; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

ALTER TABLE ONLY sums_1_7ab4ac4cc5d93bb3.catga_notes
    ADD CONSTRAINT catga_notes_pkey PRIMARY KEY (name);


--
-- Name: catga_watched catga_watched_pkey; Type: CONSTRAINT; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

ALTER TABLE ONLY sums_1_7ab4ac4cc5d93bb3.catga_watched
    ADD CONSTRAINT catga_watched_pkey PRIMARY KEY (name);


--
-- Name: catga_notes catga_notes_pkey; Type: CONSTRAINT; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

ALTER TABLE ONLY sums_1_7ab4ac4cc5d93bb3_r1.catga_notes
    ADD CONSTRAINT catga_notes_pkey PRIMARY KEY (name);


--
-- Name: catga_watched catga_watched_pkey; Type: CONSTRAINT; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

ALTER TABLE ONLY sums_1_7ab4ac4cc5d93bb3_r1.catga_watched
    ADD CONSTRAINT catga_watched_pkey PRIMARY KEY (name);


--
-- Name: commands_sent_in; Type: INDEX; Schema: catga; Owner: -
--

CREATE INDEX commands_sent_in ON catga.commands USING btree (sent_in);


--
-- Name: commands_with_options; Type: INDEX; Schema: catga; Owner: -
--

CREATE INDEX commands_with_options ON catga.commands USING btree ("left"(key, 200), n) WHERE (strpos(inbox, '
'::text) > 0);


--
-- Name: steps_at; Type: INDEX; Schema: catga; Owner: -
--

CREATE INDEX steps_at ON catga.steps USING btree (at);


--
-- Name: catga_watched catga_accept; Type: TRIGGER; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE TRIGGER catga_accept AFTER DELETE ON sums_1_7ab4ac4cc5d93bb3.catga_watched FOR EACH ROW EXECUTE FUNCTION sums_1_7ab4ac4cc5d93bb3.catga_accept();


--
-- Name: sums catga_watch; Type: TRIGGER; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE TRIGGER catga_watch BEFORE TRUNCATE ON sums_1_7ab4ac4cc5d93bb3.sums FOR EACH STATEMENT WHEN (sums_1_7ab4ac4cc5d93bb3.catga_is_foreign()) EXECUTE FUNCTION sums_1_7ab4ac4cc5d93bb3.catga_note_change();


--
-- Name: sums catga_watch_rows; Type: TRIGGER; Schema: sums_1_7ab4ac4cc5d93bb3; Owner: -
--

CREATE TRIGGER catga_watch_rows AFTER INSERT OR DELETE OR UPDATE ON sums_1_7ab4ac4cc5d93bb3.sums FOR EACH ROW WHEN (sums_1_7ab4ac4cc5d93bb3.catga_is_foreign()) EXECUTE FUNCTION sums_1_7ab4ac4cc5d93bb3.catga_note_change();


--
-- Name: catga_watched catga_accept; Type: TRIGGER; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE TRIGGER catga_accept AFTER DELETE ON sums_1_7ab4ac4cc5d93bb3_r1.catga_watched FOR EACH ROW EXECUTE FUNCTION sums_1_7ab4ac4cc5d93bb3_r1.catga_accept();


--
-- Name: sums catga_watch; Type: TRIGGER; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE TRIGGER catga_watch BEFORE TRUNCATE ON sums_1_7ab4ac4cc5d93bb3_r1.sums FOR EACH STATEMENT WHEN (sums_1_7ab4ac4cc5d93bb3_r1.catga_is_foreign()) EXECUTE FUNCTION sums_1_7ab4ac4cc5d93bb3_r1.catga_note_change();


--
-- Name: sums catga_watch_rows; Type: TRIGGER; Schema: sums_1_7ab4ac4cc5d93bb3_r1; Owner: -
--

CREATE TRIGGER catga_watch_rows AFTER INSERT OR DELETE OR UPDATE ON sums_1_7ab4ac4cc5d93bb3_r1.sums FOR EACH ROW WHEN (sums_1_7ab4ac4cc5d93bb3_r1.catga_is_foreign()) EXECUTE FUNCTION sums_1_7ab4ac4cc5d93bb3_r1.catga_note_change();


--
-- PostgreSQL database dump complete
--

\unrestrict PwUGdPtu8PUWuEsZef26BcDC1VlU4nFoMj05tKAbnpYr4ZLBvNq5BjBiSkiZUMF

