-- Gives the tables in `catga_watched` the triggers that they lack.
do $$
declare
    action text := 'when (catga_is_foreign()) execute procedure catga_note_change()';
    watched record;
begin
    -- Folds wait meanwhile.
    set local lock_timeout = '100ms';
    for watched in
        select name, relispartition from catga_watched join pg_class on pg_class.oid = id
        where id = to_regclass(quote_ident(name)) and name not like 'catga\_%'
            and not exists (select from pg_trigger where tgrelid = id and tgname = 'catga_watch')
    loop
        execute format('create trigger catga_watch before truncate on %I for each statement %s', watched.name, action);
        -- A partition has the row triggers of its table.
        continue when watched.relispartition;
        execute format(
            'create trigger catga_watch_rows after insert or update or delete on %I for each row %s',
            watched.name, action
        );
    end loop;
end $$
