"""With payload keys, a task keeps the encrypted text of each error, which only readers with the keys can see."""

from rowlock import Permanent, TaskFailedError
from rowlock.keyring import Keyring
from tests.application import Case, InMemory
from tests.conformance import LONGEST
from tests.test_failure_handlers import keyring


class WithKeys(Case):
    def setUp(self):
        super().setUp()
        self.use_codec(keyring(self))

    def use_codec(self, codec):
        self.addCleanup(setattr, self.client, "codec", self.client.codec)
        self.client.codec = codec

    def fail_with(self, error):
        """Return the dead letter of a task that raises an error."""

        @self.task(max_attempts=1)
        def charge():
            raise error

        self.start(charge)
        with self.assertRaises(TaskFailedError) as caught:
            charge.enqueue().result(LONGEST)
        self.assertNotIn("planted", f"{caught.exception} {caught.exception.task!r}")
        return caught.exception.task


class OnServer(WithKeys):
    def test_a_reader_with_the_keys_gets_the_text(self):
        task = self.fail_with(RuntimeError("planted"))
        [listed] = self.client.list(queue=self.queue)
        for error in (task.last_error, listed.last_error):
            self.assertEqual((error.message, error.detail.splitlines()[0]), ("RuntimeError", "RuntimeError: planted"))

    def test_a_reader_without_the_keys_still_reads_the_task(self):
        task = self.fail_with(RuntimeError("planted"))
        self.use_codec(Keyring())
        error = self.client.get(task.id).last_error
        self.assertEqual((error.message, error.detail), ("RuntimeError", ""))

    def test_a_long_text_is_cut_before_it_is_encrypted(self):
        detail = self.fail_with(RuntimeError("planted" + "é" * 9000)).last_error.detail
        self.assertEqual(detail, "RuntimeError: planted" + "é" * 2037)

    def test_a_codec_that_fails_loses_only_the_text(self):
        keys = self.client.codec

        class Failing:
            decode = keys.decode

            def encode(self, subject, data):
                if subject == "error:attempt":
                    raise OSError("the key service is down")
                return keys.encode(subject, data)

        self.use_codec(Failing())
        error = self.fail_with(RuntimeError("planted")).last_error
        self.assertEqual((error.message, error.detail), ("RuntimeError", ""))

    def test_without_keys_the_message_has_the_text(self):
        self.use_codec(Keyring())
        error = self.fail_with(Permanent("declined")).last_error
        self.assertEqual((error.summary, error.detail), ("declined", ""))


class InDouble(InMemory, OnServer):
    pass


class BelowLevel15(WithKeys):
    level = 14

    def test_the_failure_is_stored_without_the_text(self):
        error = self.fail_with(RuntimeError("planted")).last_error
        self.assertEqual((error.message, error.detail), ("RuntimeError", ""))
