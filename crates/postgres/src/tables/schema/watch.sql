-- Notes in `catga_watched` when another program writes to a table of the current schema.
do $$
declare
    own oid := (select oid from pg_namespace where nspname = current_schema());
    watched record;
begin
    if to_regclass(format('%I.catga_watched', current_schema())) is null then
        create table catga_watched (name text primary key, id oid, change text);
        create function catga_note_change() returns trigger language plpgsql security definer as $body$
        begin
            -- The schema may have been renamed.
            if tg_table_schema = current_schema() then
                -- Earlier releases do not set `catga.folds`. Each of their transactions moves the position first.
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
    -- The schema is new or was restored as a whole, or an operator has accepted its rows.
    if (select count(*) from catga_watched where name like 'catga\_%' and id = to_regclass(quote_ident(name))) < 3 then
        for watched in select oid, relname from pg_class where relnamespace = own and relkind in ('r', 'p') loop
            insert into catga_watched values (watched.relname, watched.oid)
            on conflict (name) do update set id = excluded.id;
            continue when watched.relname like 'catga\_%'
                or exists (select from pg_trigger where tgrelid = watched.oid and tgname = 'catga_watch');
            execute format(
                'create trigger catga_watch before insert or update or delete or truncate on %I for each statement
                 when (current_setting(''catga.folds'', true) is distinct from ''on'')
                 execute procedure catga_note_change()',
                watched.relname
            );
        end loop;
    end if;
end $$
