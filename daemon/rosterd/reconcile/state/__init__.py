"""What the loop knows between passes. Each class has one writer, which its docstring names."""
