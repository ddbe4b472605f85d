<?php
// Names its version and its container. The version "broken" fails /page.
$version = trim(file_get_contents('/app/VERSION'));
$body = "$version " . gethostname();
http_response_code($version === 'broken' && $_SERVER['REQUEST_URI'] === '/page' ? 500 : 200);
header('Content-Length: ' . strlen($body));
echo $body;
