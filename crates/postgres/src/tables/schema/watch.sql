-- Lists the tables of the current schema in `catga_watched`, where triggers note the writes of other programs. It
-- locks none of them.
do $$
declare
    own oid := (select oid from pg_namespace where nspname = current_schema());
    -- Deleting a row accepts the table as it is now. A missing one keeps its former identity.
    accept text := $body$
        begin
            if tg_table_schema = current_schema() then
                insert into catga_watched
                select old.name, id from coalesce(to_regclass(quote_ident(old.name))::oid, old.id) id
                where id is not null
                on conflict do nothing;
            end if;
            return null;
        end $body$;
begin
    if to_regclass(format('%I.catga_watched', current_schema())) is null then
        create table catga_watched (name text primary key, id oid, change text);
        create function catga_note_change() returns trigger language plpgsql security definer as $body$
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
        end $body$;
        execute format('alter function catga_note_change() set search_path = %I, pg_temp', current_schema());
        revoke all on function catga_note_change() from public;
    end if;
    -- The server parses and plans the condition of a trigger for each statement, but this body once in a transaction.
    -- That favours statements with one row, as most folds have.
    if not exists (select from pg_proc where pronamespace = own and proname = 'catga_is_foreign') then
        create function catga_is_foreign() returns boolean language plpgsql as $body$
        begin
            return coalesce(pg_catalog.current_setting('catga.folds', true), '') operator(pg_catalog.<>) 'on';
        end $body$;
        -- Each writer calls it, whatever the default privileges are.
        grant execute on function catga_is_foreign() to public;
    end if;
    if not exists (select from pg_proc where pronamespace = own and proname = 'catga_accept' and prosrc = accept) then
        execute format(
            'create or replace function catga_accept() returns trigger language plpgsql security definer
            set search_path = %I, pg_temp as %L',
            current_schema(), accept
        );
        revoke all on function catga_accept() from public;
    end if;
    if not exists (select from pg_trigger where tgrelid = to_regclass('catga_watched') and tgname = 'catga_accept') then
        create trigger catga_accept after delete on catga_watched for each row execute procedure catga_accept();
    end if;
    -- The schema is new or was restored as a whole.
    if (select count(*) from catga_watched where name like 'catga\_%' and id = to_regclass(quote_ident(name))) < 3 then
        insert into catga_watched select relname, oid from pg_class where relnamespace = own and relkind in ('r', 'p')
        on conflict (name) do update set id = excluded.id;
    end if;
end $$
