-- What decides the rows that statements give, as one sorted array for each watched table. Notes store these texts, so
-- they must never change. They have no expressions, which another version of the server may print differently.
with shapes as (
    select name, array(
        select distinct part collate "C" from (
            select concat_ws(
                ' ', 'column', attname, typname, nullif(atttypmod, -1),
                case when attnotnull then 'not null' end, case when atthasdef then 'with default' end
            )
            from pg_attribute join pg_type on pg_type.oid = atttypid
            where attrelid = found and attnum > 0 and not attisdropped
            union all
            select format('%s (%s)', kind, (
                select string_agg(attname, ', ' order by attname) from pg_attribute
                where attrelid = found and attnum = any (numbers)
            ))
            from (
                select case when indpred is null then 'unique' else 'partly unique' end, indkey::int2[]
                from pg_index where indrelid = found and indisunique and indisvalid
                union all
                select case contype
                    when 'c' then 'check' when 'x' then 'exclude'
                    else format('foreign key %s/%s', confdeltype, confupdtype)
                end, conkey
                from pg_constraint where conrelid = found and contype in ('c', 'f', 'x')
            ) keys (kind, numbers)
            union all
            select format('trigger %s %s %s', tgname, tgtype, left(encode(sha256(convert_to(prosrc, 'UTF8')), 'hex'), 8))
            from pg_trigger join pg_proc on pg_proc.oid = tgfoid
            where tgrelid = found and not tgisinternal and tgname not like 'catga\_%'
            union all
            select 'disabled triggers' from pg_trigger where tgrelid = found and tgenabled in ('D', 'R')
            union all
            select format('rule %s', rulename) from pg_rewrite where ev_class = found
        ) parts (part)
        order by 1
    ) as parts
    -- The planner expects hundreds of rows in a table that is too small to be analyzed, and would compile the query.
    from unnest(array(select name from catga_watched)) watched (name), to_regclass(quote_ident(name)) found
    where found is not null and name not like 'catga\_%'
)
