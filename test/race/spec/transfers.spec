# Transfers between accounts. This file covers the features of the spec runner.

setup
{
	CREATE TABLE account (name text PRIMARY KEY, balance int NOT NULL CHECK (balance >= 0));
	INSERT INTO account VALUES ('alice', 100), ('bob', 50);
}
setup { SELECT count(*) AS accounts FROM account; }
teardown { DROP TABLE account; }

session a
setup { BEGIN; SET LOCAL deadlock_timeout = '100s'; }
step a_read   { SELECT * FROM account ORDER BY name; }
step a_debit  { UPDATE account SET balance = balance - 80 WHERE name = 'alice'; }
step a_credit { UPDATE account SET balance = balance + 80 WHERE name = 'bob'; }
step a_say    { DO $$ BEGIN RAISE NOTICE 'first' USING detail = 'more'; RAISE NOTICE 'second'; END $$; NOTIFY bank, 'moved'; }
step a_commit { COMMIT; }

session b
setup { BEGIN; SET LOCAL deadlock_timeout = '10ms'; }
step b_listen { COMMIT; LISTEN bank; }
step b_debit  { UPDATE account SET balance = balance - 80 WHERE name = 'alice' RETURNING balance; }
step b_other  { UPDATE account SET balance = balance - 1 WHERE name = 'bob'; }
step b_short  { SET LOCAL lock_timeout = '10ms'; }
step b_two    { SELECT 1 AS "one é", NULL AS nothing, 'x' AS text; SELECT 2.5 AS two WHERE false; }
step b_unused { SELECT 'never'; }
step b_commit { COMMIT; }
teardown { ROLLBACK; UNLISTEN *; }

session c
step c_wait   { SELECT 1 AS done; }
step c_cancel { SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = 'isolation/transfers/b'; }
step c_noop   { }

# The second debit waits, and then fails because the balance is too low.
permutation a_read a_debit b_debit a_commit b_commit
# Session b debits first, so the debit of session a fails.
permutation b_debit b_commit a_read a_debit a_commit
# A deadlock: each session locks the row that the other session needs.
permutation a_debit b_other a_credit b_debit(a_credit) b_commit a_commit
# A wait that times out, and a wait that another session cancels.
permutation a_debit b_short b_debit(*) b_commit a_commit
permutation a_debit b_debit c_cancel(b_debit) c_noop b_commit a_commit
# Several results, notices, and a NOTIFY that appears at the listener's next step.
permutation b_listen b_two a_say a_commit b_two
# Markers: (*) reports a step as waiting, and "notices" delays a step until another session has sent notices.
permutation a_read(*) c_wait(a_say notices 2) a_say a_commit b_commit
