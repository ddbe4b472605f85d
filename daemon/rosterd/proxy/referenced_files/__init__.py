"""The files that the configuration reads, such as lists, maps, error pages, CA files and Lua scripts."""
