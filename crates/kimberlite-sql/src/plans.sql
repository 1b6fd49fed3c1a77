-- Times and JSON values convert their other operand.
SELECT id FROM orders WHERE timestamp >= '2026-01-31' AND data ->> 'n' > 5
--> SELECT "orders".id AS "#1" FROM main."orders" AS "orders"
-->   WHERE (("orders".timestamp >= 1769817600) AND (kimberlite_rank(+"orders".kimberlite_0, 5, 3) > 0))
--> types: id INTEGER

SELECT count(*) AS n FROM orders WHERE date(timestamp) = '2026-01-31'
--> SELECT "count"(*) AS "n#1" FROM main."orders" AS "orders"
-->   WHERE (("orders".timestamp_ns >= 1769817600000000000) AND ("orders".timestamp_ns < (1769817600000000000 + 86400000000000)))
--> types: n

SELECT max(at, '2026-01-01') AS since, k FROM v WHERE k = 416
--> SELECT "max"(CAST(kimberlite_convert("v"."at#2", 4, 0, 'v.at') AS INTEGER), (1767225600)) AS "since#7", CAST("v"."k#1" AS TEXT) AS "#8" FROM (SELECT +"rates".kimberlite_1 AS "k#1", +"rates".kimberlite_2 AS "at#2", +"rates".kimberlite_4 AS "x#3" FROM main."rates" AS "rates") AS "v"
-->   WHERE (CAST("v"."k#1" AS TEXT) = CAST(416 AS TEXT))
--> types: since TIMESTAMP, k TEXT

-- Decimals are summed exactly, and sorted by their keys.
SELECT k, sum(x * 1.5) AS total FROM v GROUP BY k HAVING max(x) > 0 ORDER BY 2
--> SELECT CAST("v"."k#1" AS TEXT) AS "#7", "kimberlite_decimal_sum"(kimberlite_decimal('*', kimberlite_to_decimal("v"."x#3", 9, 2, 'v.x'), '1.5', 3)) AS "total#8" FROM (SELECT +"rates".kimberlite_1 AS "k#1", +"rates".kimberlite_2 AS "at#2", +"rates".kimberlite_4 AS "x#3" FROM main."rates" AS "rates") AS "v" GROUP BY CAST("v"."k#1" AS TEXT) HAVING (kimberlite_decimal_key(kimberlite_from_key("max"(kimberlite_decimal_key(kimberlite_to_decimal("v"."x#3", 9, 2, 'v.x'))), 2)) > kimberlite_decimal_key('0')) ORDER BY kimberlite_decimal_key("kimberlite_decimal_sum"(kimberlite_decimal('*', kimberlite_to_decimal("v"."x#3", 9, 2, 'v.x'), '1.5', 3)))
--> types: k TEXT, total DECIMAL(38,3)

-- The largest table is scanned, and the others become lookups with their own filters.
SELECT a.id, b.data ->> 'y' AS y FROM orders a JOIN items b ON b.data ->> 'k' = a.data ->> 'k' WHERE b.data ->> 'y' <> 'none'
--> SELECT "a".id AS "#1", +"b".c0 AS "y#2" FROM main."orders" AS "a"
-->   CROSS JOIN main."_lookup#0"((SELECT ifnull(kimberlite_built(0), (SELECT kimberlite_build(0, total(kimberlite_row(0, +kimberlite_distinguished(+"b".kimberlite_2), "b".kimberlite_0))) FROM main."items" AS "b"
-->   WHERE (+"b".kimberlite_0 <> 'none'))))) AS "b"
-->   WHERE ("b".kimberlite_key = +kimberlite_distinguished(+"a".kimberlite_2))
--> types: id INTEGER, y

SELECT a.id FROM orders a LEFT JOIN items b ON b.data ->> 'k' = a.data ->> 'k' OR b.data ->> 'j' = a.data ->> 'j'
--> SELECT "a".id AS "#1" FROM main."orders" AS "a" LEFT JOIN main."_lookup#0"((SELECT ifnull(kimberlite_built(0), (SELECT kimberlite_build(0, total(kimberlite_row(0, CASE kimberlite_copies.column1 WHEN 0 THEN kimberlite_key(0, kimberlite_key(kimberlite_distinguished(+"b".kimberlite_2))) WHEN 1 THEN kimberlite_key(1, kimberlite_key(kimberlite_distinguished(+"b".kimberlite_3))) END, "b".kimberlite_2, "b".kimberlite_3, kimberlite_copies.column1))) FROM main."items" AS "b"
-->   CROSS JOIN (VALUES (0), (1)) AS kimberlite_copies)))) AS "b" ON ((("b".kimberlite_key IN (kimberlite_key(0, kimberlite_key(kimberlite_distinguished(+"a".kimberlite_2))), kimberlite_key(1, kimberlite_key(kimberlite_distinguished(+"a".kimberlite_3))))) AND ("b".c2 = CASE WHEN kimberlite_key(kimberlite_distinguished(+"b".c0)) = kimberlite_key(kimberlite_distinguished(+"a".kimberlite_2)) THEN 0 WHEN kimberlite_key(kimberlite_distinguished(+"b".c1)) = kimberlite_key(kimberlite_distinguished(+"a".kimberlite_3)) THEN 1 END)) AND ((kimberlite_order(kimberlite_distinguished(+"b".c0), kimberlite_distinguished(+"a".kimberlite_2)) = 0) OR (kimberlite_order(kimberlite_distinguished(+"b".c1), kimberlite_distinguished(+"a".kimberlite_3)) = 0)))
--> types: id INTEGER

-- Tables' own indexes need no lookup.
SELECT b.id FROM items a JOIN orders b USING (subject)
--> SELECT "b".id AS "#1" FROM main."items" AS "a" INNER JOIN main."orders" AS "b" ON ("a".kimberlite$subject = "b".kimberlite$subject)
--> types: id INTEGER

SELECT id FROM orders WHERE data ->> 'indexed' IN ('a', 'b')
--> SELECT "orders".id AS "#1" FROM main."orders" AS "orders"
-->   WHERE ((+"orders".kimberlite_0 IN ('a', 'b')) AND kimberlite_seek("orders".kimberlite_0, ('0,' || (SELECT iif(count(*) > 10000, NULL, ifnull(group_concat(k), '')) FROM (SELECT DISTINCT kimberlite_field_keys(column1, 0) AS k FROM (VALUES ('a'), ('b')) LIMIT 10001)))))
--> types: id INTEGER

-- A latest-before condition searches a sorted lookup.
SELECT (SELECT q.x FROM v q WHERE q.k = t.k AND q.at <= t.at ORDER BY q.at DESC LIMIT 1) AS x FROM v t
--> SELECT (SELECT kimberlite_to_decimal("q".c2, 9, 2, 'v.x') AS "#14" FROM main."_lookup#0"((SELECT ifnull(kimberlite_built(0), (SELECT kimberlite_build(0, total(kimberlite_row(0, kimberlite_key(CAST("q"."k#8" AS TEXT)), CAST(kimberlite_convert("q"."at#9", 4, 0, 'v.at') AS INTEGER), "q"."k#8", "q"."x#10"))) FROM (SELECT +"rates#7".kimberlite_1 AS "k#8", +"rates#7".kimberlite_2 AS "at#9", +"rates#7".kimberlite_4 AS "x#10" FROM main."rates" AS "rates#7") AS "q")))) AS "q"
-->   WHERE (("q".kimberlite_key = kimberlite_key(CAST("t"."k#1" AS TEXT))) AND ((CAST("q".c1 AS TEXT) = CAST("t"."k#1" AS TEXT)) AND ("q".c0 <= CAST(kimberlite_convert("t"."at#2", 4, 0, 'v.at') AS INTEGER)))) ORDER BY "q".c0 DESC LIMIT 1) AS "x#16" FROM (SELECT +"rates".kimberlite_1 AS "k#1", +"rates".kimberlite_2 AS "at#2", +"rates".kimberlite_4 AS "x#3" FROM main."rates" AS "rates") AS "t"
--> types: x DECIMAL(9,2)

-- Only a call of random is volatile, not its name in a string.
SELECT 1 AS one FROM orders WHERE data ->> '*/"random' BETWEEN 1 AND 2 AND random() BETWEEN 1 AND 2
--> SELECT 1 AS "one#1" FROM main."orders" AS "orders"
-->   WHERE (("random"() BETWEEN 1 AND 2) AND ((kimberlite_rank(+"orders".kimberlite_0, 1, 3) >= 0) AND (kimberlite_rank(+"orders".kimberlite_0, 2, 3) <= 0)))
--> types: one

EXPLAIN QUERY PLAN SELECT a.id FROM orders a, items b WHERE a.data ->> 'k' < b.data ->> 'k'
--> EXPLAIN QUERY PLAN SELECT "a".id AS "#1" FROM main."orders" AS "a" INNER JOIN main."items" AS "b"
-->   WHERE (kimberlite_rank(+"a".kimberlite_0, +"b".kimberlite_0, 3) < 0)
--> QUADRATIC: no equality finds the rows of "b", so each outer row reads all
--> types:

DESCRIBE SELECT x / 3 AS third, at + 60 AS later FROM v
--> SELECT column1 AS name, column2 AS type FROM (VALUES ('third', 'decimal(38,16)'), ('later', 'timestamp'))
--> types:

-- A time window is searched, and other ranges and conditions between two tables are flagged.
EXPLAIN QUERY PLAN SELECT count(*) FROM v d JOIN v s ON s.k = d.k AND s.at BETWEEN d.at AND d.at + 3600
--> EXPLAIN QUERY PLAN SELECT "count"(*) AS "#14" FROM (SELECT +"rates".kimberlite_1 AS "k#1", +"rates".kimberlite_2 AS "at#2", +"rates".kimberlite_4 AS "x#3" FROM main."rates" AS "rates") AS "d"
-->   CROSS JOIN main."_lookup#0"((SELECT ifnull(kimberlite_built(0), (SELECT kimberlite_build(0, total(kimberlite_row(0, kimberlite_key(CAST("s"."k#8" AS TEXT)), CAST(kimberlite_convert("s"."at#9", 4, 0, 'v.at') AS INTEGER), "s"."k#8"))) FROM (SELECT +"rates#7".kimberlite_1 AS "k#8", +"rates#7".kimberlite_2 AS "at#9", +"rates#7".kimberlite_4 AS "x#10" FROM main."rates" AS "rates#7") AS "s")))) AS "s"
-->   WHERE ((("s".kimberlite_key = kimberlite_key(CAST("d"."k#1" AS TEXT))) AND (CAST("s".c1 AS TEXT) = CAST("d"."k#1" AS TEXT))) AND (("s".c0 >= CAST(kimberlite_convert("d"."at#2", 4, 0, 'v.at') AS INTEGER)) AND ("s".c0 <= (CAST(kimberlite_convert("d"."at#2", 4, 0, 'v.at') AS INTEGER) + 3600))))
--> types:
EXPLAIN QUERY PLAN SELECT count(*) FROM v d JOIN v s ON s.k = d.k AND s.at - d.at BETWEEN 0 AND 3600
--> EXPLAIN QUERY PLAN SELECT "count"(*) AS "#14" FROM (SELECT +"rates".kimberlite_1 AS "k#1", +"rates".kimberlite_2 AS "at#2", +"rates".kimberlite_4 AS "x#3" FROM main."rates" AS "rates") AS "d"
-->   CROSS JOIN main."_lookup#0"((SELECT ifnull(kimberlite_built(0), (SELECT kimberlite_build(0, total(kimberlite_row(0, kimberlite_key(CAST("s"."k#8" AS TEXT)), "s"."k#8", "s"."at#9"))) FROM (SELECT +"rates#7".kimberlite_1 AS "k#8", +"rates#7".kimberlite_2 AS "at#9", +"rates#7".kimberlite_4 AS "x#10" FROM main."rates" AS "rates#7") AS "s")))) AS "s"
-->   WHERE ((("s".kimberlite_key = kimberlite_key(CAST("d"."k#1" AS TEXT))) AND (CAST("s".c0 AS TEXT) = CAST("d"."k#1" AS TEXT))) AND (((CAST(kimberlite_convert("s".c1, 4, 0, 'v.at') AS INTEGER) - CAST(kimberlite_convert("d"."at#2", 4, 0, 'v.at') AS INTEGER)) >= 0) AND ((CAST(kimberlite_convert("s".c1, 4, 0, 'v.at') AS INTEGER) - CAST(kimberlite_convert("d"."at#2", 4, 0, 'v.at') AS INTEGER)) <= 3600)))
--> QUADRATIC if many rows of "s" share a key: a range narrows them only on a column that is declared as integer, real, date or timestamp, or in a window such as b.at BETWEEN a.at AND a.at + 60
--> types:
EXPLAIN QUERY PLAN SELECT count(*) FROM v d JOIN v s ON s.k = d.k AND NOT (s.at < d.at OR s.at > d.at + 9)
--> EXPLAIN QUERY PLAN SELECT "count"(*) AS "#14" FROM (SELECT +"rates".kimberlite_1 AS "k#1", +"rates".kimberlite_2 AS "at#2", +"rates".kimberlite_4 AS "x#3" FROM main."rates" AS "rates") AS "d"
-->   CROSS JOIN main."_lookup#0"((SELECT ifnull(kimberlite_built(0), (SELECT kimberlite_build(0, total(kimberlite_row(0, kimberlite_key(CAST("s"."k#8" AS TEXT)), "s"."k#8", "s"."at#9"))) FROM (SELECT +"rates#7".kimberlite_1 AS "k#8", +"rates#7".kimberlite_2 AS "at#9", +"rates#7".kimberlite_4 AS "x#10" FROM main."rates" AS "rates#7") AS "s")))) AS "s"
-->   WHERE (("s".kimberlite_key = kimberlite_key(CAST("d"."k#1" AS TEXT))) AND ((CAST("s".c0 AS TEXT) = CAST("d"."k#1" AS TEXT)) AND (NOT ((CAST(kimberlite_convert("s".c1, 4, 0, 'v.at') AS INTEGER) < CAST(kimberlite_convert("d"."at#2", 4, 0, 'v.at') AS INTEGER)) OR (CAST(kimberlite_convert("s".c1, 4, 0, 'v.at') AS INTEGER) > (CAST(kimberlite_convert("d"."at#2", 4, 0, 'v.at') AS INTEGER) + 9))))))
--> QUADRATIC if many rows of "s" share a key: a range narrows them only on a column that is declared as integer, real, date or timestamp, or in a window such as b.at BETWEEN a.at AND a.at + 60
--> types:
EXPLAIN QUERY PLAN SELECT count(*) FROM orders a JOIN orders b ON b.id > a.id
--> EXPLAIN QUERY PLAN SELECT "count"(*) AS "#1" FROM main."orders" AS "a" INNER JOIN main."orders" AS "b" ON ("b".id > "a".id)
--> QUADRATIC: no equality finds the rows of "b", so each outer row reads all
--> types:
EXPLAIN QUERY PLAN SELECT count(*) FROM orders a JOIN orders b ON b.id BETWEEN a.id AND a.id + 2
--> EXPLAIN QUERY PLAN SELECT "count"(*) AS "#1" FROM main."orders" AS "a" INNER JOIN main."orders" AS "b" ON (("b".id >= "a".id) AND ("b".id <= ("a".id + 2)))
--> types:
EXPLAIN QUERY PLAN SELECT count(*) FROM orders a JOIN orders b ON b.subject LIKE a.subject || '%'
--> EXPLAIN QUERY PLAN SELECT "count"(*) AS "#1" FROM main."orders" AS "a" INNER JOIN main."orders" AS "b" ON ("b".kimberlite$subject LIKE ("a".kimberlite$subject || '%'))
--> QUADRATIC: no equality finds the rows of "b", so each outer row reads all
--> types:
EXPLAIN QUERY PLAN SELECT count(*) FROM orders a JOIN orders b ON b.id = a.id + 1 OR b.id = a.id + 2
--> EXPLAIN QUERY PLAN SELECT "count"(*) AS "#1" FROM main."orders" AS "a" INNER JOIN main."orders" AS "b" ON (("b".id = ("a".id + 1)) OR ("b".id = ("a".id + 2)))
--> types:
