---
rosterd_node_role: web
rosterd_node_port: 3000
