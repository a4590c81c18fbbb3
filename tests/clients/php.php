<?php
// phpredis. What each of these programs does: tests/clients/run.

function check($good, $what) {
    if (!$good) {
        fwrite(STDERR, "not so: " . var_export($what, true) . "\n");
        exit(1);
    }
}

function map($flat) {
    check(is_array($flat), $flat);
    $out = [];
    for ($i = 0; $i + 1 < count($flat); $i += 2)
        $out[$flat[$i]] = $flat[$i + 1];
    return $out;
}

/* The error's text. phpredis throws some errors and keeps others. */
function refused($redis, ...$command) {
    try {
        check($redis->rawCommand(...$command) === false, $command);
        return $redis->getLastError();
    } catch (RedisException $error) {
        return $error->getMessage();
    }
}

[, $port, $stream] = $argv;
$redis = new Redis();
$ca = getenv("CA");
$redis->connect($ca ? "tls://localhost" : "127.0.0.1", (int)$port, 0, null, 0, 0,
                $ca ? ["stream" => ["cafile" => $ca]] : []);
$made = map($redis->rawCommand("EAPPEND", $stream, "Made", "PAYLOAD", "a\0b"));
check(strlen($made["event_id"]) == 36 && $made["stream_version"] === 0, $made);
$event = map($redis->rawCommand("EGET", $made["event_id"]));
check($event["payload"] === "a\0b" && $event["stream_id"] === $stream, $event);
$text = refused($redis, "EAPPEND", $stream, "Made", "EXPECTED_VERSION", "empty");
check(str_starts_with($text, "WRONGVER "), $text);
$page = map($redis->rawCommand("ESCAN", $stream, "-", "+"));
check($page["has_more"] === 0 && count($page["events"]) == 1, $page);
check($redis->rawCommand("ESVER", $stream) === 0, "one event");
check($redis->info()["redis_version"] === "7.0.0", "INFO is read");

$stream .= "-redis";
check($redis->xAdd($stream, "*", ["event_name" => "Made", "payload" => "a\0b"]) === "0-1", "XADD");
$entries = $redis->xRange($stream, "-", "+");
check(array_keys($entries) === ["0-1"] && $entries["0-1"]["payload"] === "a\0b", $entries);
check($redis->xRead([$stream => "0"], 10, 1000) === [$stream => $entries], "XREAD");
foreach ([true, false] as $disturbed) {
    $redis->watch($stream);
    if ($disturbed)
        $redis->xAdd($stream, "*", ["event_name" => "Faster"]);
    $redis->multi();
    $redis->xAdd($stream, "*", ["event_name" => "Counted"]);
    check($redis->exec() === ($disturbed ? false : ["2-1"]), "a watched stream");
}
echo "ok\n";
