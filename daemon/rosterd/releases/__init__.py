"""What servers have answered, and what follows from it. Pure.

`model/counters` turns HAProxy's counters into samples, and has the one definition of an error. The rules are kept
apart, since they answer different questions:

- `degradation`: do the clients of a service get too many errors?
- `comparison`: are some servers worse than the others that serve beside them? `split` makes that fair, and `canary`
  acts on it.
- `verdict`: is the version that has taken over worse than the one before? `evidence` counts for it, by `routes`.
  Its rules, and that of `redirects`, yield `findings`. It shares the test of `error_rates` with `comparison`.
- `rehearsal`: does a new version serve a page and its files, before it gets a visitor?

`deploy` is the state machine of a site's deploy, and of a deploy in place, which judges a site whose workers are
replaced. It reads `containers`, and each balancer's `standing` by the `deploy_query`.
`switch` says who gets the requests in each of its phases. The package `steering` feeds all of these.
Its client keeps the `deploy_state`, and speaks `rosterd_node.shared.deploy_protocol` or the words of the `script`.
`startup` limits its wait for containers, and `pause` measures what holding the requests has cost.
"""
