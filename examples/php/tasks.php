<?php
// Handles the tasks of `rowlock worker --http`. WEBHOOK_SECRET_FILE names a file with the secrets that it accepts, one per line.
// See docs/guides/http.md.

function respond(int $status, string $body): never
{
    http_response_code($status);
    exit($body);
}

// Verifies a request according to the Standard Webhooks specification.
function verified(string $body): bool
{
    $id = $_SERVER['HTTP_WEBHOOK_ID'] ?? '';
    $timestamp = $_SERVER['HTTP_WEBHOOK_TIMESTAMP'] ?? '';
    if (abs(time() - (int) $timestamp) > 300) {
        return false; // it may be a replay
    }
    foreach (file(getenv('WEBHOOK_SECRET_FILE')) ?: [] as $line) {
        $key = base64_decode(str_replace('whsec_', '', trim($line)), true);
        if (!$key) {
            continue; // a blank line or a comment
        }
        $expected = 'v1,' . base64_encode(hash_hmac('sha256', "$id.$timestamp.$body", $key, true));
        foreach (explode(' ', $_SERVER['HTTP_WEBHOOK_SIGNATURE'] ?? '') as $signature) {
            if (hash_equals($expected, $signature)) {
                return true;
            }
        }
    }
    return false;
}

$body = file_get_contents('php://input');
if (!verified($body)) {
    respond(401, 'invalid signature');
}
$name = json_decode($body, true)['name'] ?? null;
if (!is_string($name)) {
    respond(422, 'the payload has no name');
}
respond(200, "Hello, $name");
