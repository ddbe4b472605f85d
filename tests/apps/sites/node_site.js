const http = require("node:http");

// For this long after its first request, it listens and has no handler yet.
const startsMs = Number(process.argv[4] ?? 0);
let readyAt;

http.createServer((request, response) => {
  readyAt ??= Date.now() + startsMs;
  if (Date.now() < readyAt) return;
  // A common bug: this throws on a path such as /%E0, which ends the process.
  const path = decodeURIComponent(request.url);
  const seconds = path.startsWith("/sleep/") ? Number(path.slice("/sleep/".length)) : 0;
  setTimeout(() => response.end("Hello"), seconds * 1000);
}).listen(Number(process.argv[3]), process.argv[2]);
